# What antrea-agent may do, and nothing that it does not do: each rule is used by a test.
apiVersion: v1
kind: ServiceAccount
metadata: {name: antrea-agent, namespace: kube-system, labels: {app: antrea}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antrea-agent, labels: {app: antrea}}
rules:
  # Its own Node's addresses and pod CIDRs, the other Nodes', and the Pods that live on its Node.
  - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
  # By which addresses other nodes reach it (transportInterface), as an annotation.
  - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
  - {apiGroups: [""], resources: [pods], verbs: [list, watch]}
  # At which ports of its Node they are reachable (NodePortLocal), as an annotation.
  - {apiGroups: [""], resources: [pods/status], verbs: [patch]}
  # Which Services it balances, and to whom; which of them have an external IP of an ExternalIPPool, or want their Pods
  # to be reachable at their Nodes. `antctl trace-packet` names Services too, and antrea-controller is behind one.
  - {apiGroups: [""], resources: [services], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [servicecidrs], verbs: [list, watch]}
  # Whose certificate antrea-controller shows.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [antrea-ca], verbs: [get]}
  # What it reports of itself; antrea-controller makes the object.
  - {apiGroups: [crd.antrea.io], resources: [antreaagentinfos], verbs: [patch]}
  # With which addresses pods leave the cluster, on which nodes these may be, and what has come of it.
  - {apiGroups: [crd.antrea.io], resources: [egresses, externalippools], verbs: [list, watch]}
  - {apiGroups: [crd.antrea.io], resources: [egresses/status], verbs: [patch]}
  # Which packets are traced, and what this node has seen of them.
  - {apiGroups: [crd.antrea.io], resources: [traceflows], verbs: [list, watch]}
  - {apiGroups: [crd.antrea.io], resources: [traceflows/status], verbs: [patch]}
  # `antctl traceflow` in its Pod makes one, looks at it and deletes it.
  - {apiGroups: [crd.antrea.io], resources: [traceflows], verbs: [create, get, delete]}
  # Where records of connections go, and in which Namespaces they have HTTP requests.
  - {apiGroups: [crd.antrea.io], resources: [flowexporterdestinations], verbs: [list, watch]}
  - {apiGroups: [""], resources: [namespaces], verbs: [list, watch]}
  # Who asks its own API, and may they.
  - {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
  - {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
  # What antrea-controller has computed for its Node, as one watch, or as agents of Antrea follow it, which are
  # still there while this takes their place; and what has come of it.
  - {nonResourceURLs: [/agentwatch], verbs: [get]}
  - {nonResourceURLs: [/agentreports], verbs: [post]}
  - {apiGroups: [controlplane.antrea.io], resources: [networkpolicies, appliedtogroups, addressgroups, egressgroups], verbs: [watch]}
  - {apiGroups: [controlplane.antrea.io], resources: [networkpolicies/status, nodestatssummaries], verbs: [create]}
  # Who wants a support bundle of its Node, with the password of the file server for it; and whether that has it.
  - {apiGroups: [controlplane.antrea.io], resources: [supportbundlecollections], verbs: [watch]}
  - {apiGroups: [controlplane.antrea.io], resources: [supportbundlecollections/status], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: antrea-agent, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: antrea-agent}
subjects: [{kind: ServiceAccount, name: antrea-agent, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: antrea-agent, namespace: kube-system, labels: {app: antrea}}
rules:
  # The key with which agents tell one another that they are alive.
  - {apiGroups: [""], resources: [secrets], resourceNames: [antrea-memberlist-keys], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: antrea-agent, namespace: kube-system, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: antrea-agent}
subjects: [{kind: ServiceAccount, name: antrea-agent, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: antrea-agent, namespace: default, labels: {app: antrea}}
rules:
  # Events about Egresses, which have no namespace: those of such objects are in this one.
  - {apiGroups: [events.k8s.io], resources: [events], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: antrea-agent, namespace: default, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: antrea-agent}
subjects: [{kind: ServiceAccount, name: antrea-agent, namespace: kube-system}]

# What antrea-controller may do, and nothing that it does not do: each rule is used by a test.
apiVersion: v1
kind: ServiceAccount
metadata: {name: antrea-controller, namespace: kube-system, labels: {app: antrea}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antrea-controller, labels: {app: antrea}}
rules:
  # What policies and the groups of Egresses are computed from.
  - {apiGroups: [""], resources: [namespaces, nodes, pods, services], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch]}
  - {apiGroups: [crd.antrea.io], resources: [clusternetworkpolicies, networkpolicies, clustergroups, groups, tiers, externalentities, egresses], verbs: [list, watch]}
  # What became of Antrea's own policies and groups.
  - {apiGroups: [crd.antrea.io], resources: [clusternetworkpolicies/status, networkpolicies/status, clustergroups/status, groups/status], verbs: [patch]}
  # The same for whole clusters, where its definitions are installed.
  - {apiGroups: [policy.networking.k8s.io], resources: [clusternetworkpolicies, adminnetworkpolicies, baselineadminnetworkpolicies], verbs: [list, watch]}
  - {apiGroups: [policy.networking.k8s.io], resources: [clusternetworkpolicies/status, adminnetworkpolicies/status, baselineadminnetworkpolicies/status], verbs: [patch]}
  # What is admitted: an address must be in its pool, a Traceflow's Pod must be there, and a
  # SupportBundleCollection stays as it is once it has started.
  - {apiGroups: [crd.antrea.io], resources: [externalippools], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [pods], verbs: [get]}
  - {apiGroups: [crd.antrea.io], resources: [supportbundlecollections], verbs: [list, watch]}
  # Machines outside of the cluster, and the ExternalEntities by which policies select them.
  - {apiGroups: [crd.antrea.io], resources: [externalnodes], verbs: [list, watch]}
  - {apiGroups: [crd.antrea.io], resources: [externalnodes/status], verbs: [patch]}
  - {apiGroups: [crd.antrea.io], resources: [externalentities], verbs: [create, patch, delete]}
  # What became of a SupportBundleCollection. Its Secret has to be opened to the controller by name.
  - {apiGroups: [crd.antrea.io], resources: [supportbundlecollections/status], verbs: [patch]}
  # Addresses of ExternalIPPools: an Egress's is in its spec, a Service's in its status.
  - {apiGroups: [crd.antrea.io], resources: [egresses], verbs: [patch]}
  - {apiGroups: [crd.antrea.io], resources: [egresses/status, externalippools/status], verbs: [patch]}
  - {apiGroups: [""], resources: [services/status], verbs: [patch]}
  # Which packets are traced, and what has become of them.
  - {apiGroups: [crd.antrea.io], resources: [traceflows], verbs: [list, watch]}
  - {apiGroups: [crd.antrea.io], resources: [traceflows/status], verbs: [patch]}
  # `antctl traceflow` in its Pod makes one, looks at it and deletes it.
  - {apiGroups: [crd.antrea.io], resources: [traceflows], verbs: [create, get, delete]}
  # Why a Service has none, in its own Namespace.
  - {apiGroups: [events.k8s.io], resources: [events], verbs: [create]}
  # The Tiers that every cluster has.
  - {apiGroups: [crd.antrea.io], resources: [tiers], verbs: [get, create, patch]}
  # Who asks its API, and may they.
  - {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
  - {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
  # Whom the cluster shall trust when it asks that API, a webhook or a conversion.
  - {apiGroups: [apiregistration.k8s.io], resources: [apiservices], verbs: [list, watch, patch]}
  - {apiGroups: [admissionregistration.k8s.io], resources: [mutatingwebhookconfigurations, validatingwebhookconfigurations], verbs: [list, watch, patch]}
  - {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [list, watch, patch]}
  # What agents have told the other replicas.
  - {nonResourceURLs: [/replicas], verbs: [get]}
  # What it reports of itself, and the reports of agents: made for a new Node, deleted with it.
  - {apiGroups: [crd.antrea.io], resources: [antreacontrollerinfos], verbs: [create, patch]}
  - {apiGroups: [crd.antrea.io], resources: [antreaagentinfos], verbs: [list, create, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: antrea-controller, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: antrea-controller}
subjects: [{kind: ServiceAccount, name: antrea-controller, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: antrea-controller, namespace: kube-system, labels: {app: antrea}}
rules:
  # Whose word kube-apiserver's is: the CA of the front proxy, and that of client certificates.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [extension-apiserver-authentication], verbs: [list, watch]}
  # Its own certificate, shared by replicas, and the CA that agents and antctl look for.
  - {apiGroups: [""], resources: [secrets], resourceNames: [antrea-controller-tls], verbs: [get, list, watch, update]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [antrea-ca], verbs: [get, list, watch, patch]}
  # Who of several replicas writes.
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [antrea-controller], verbs: [list, watch, patch]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  # Where the others are.
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  # The key with which agents tell one another who is alive. It is made and never changed.
  - {apiGroups: [""], resources: [secrets], resourceNames: [antrea-memberlist-keys], verbs: [list, watch]}
  # A name cannot be asked for when something is created.
  - {apiGroups: [""], resources: [configmaps, secrets], verbs: [create]}
  # The feature gates of all components, as `antctl get featuregates` shows them.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [antrea-config], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: antrea-controller, namespace: kube-system, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: antrea-controller}
subjects: [{kind: ServiceAccount, name: antrea-controller, namespace: kube-system}]

# Minimal permissions for antrea-agent. A test exercises each rule.
# agent-own-node.yaml limits each write to the agent's own Node: a new write needs a rule there too.
apiVersion: v1
kind: ServiceAccount
metadata: {name: antrea-agent, namespace: kube-system, labels: {app: antrea}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antrea-agent, labels: {app: antrea}}
rules:
  # Read all Nodes' addresses and Pod CIDRs, and the local Pods.
  - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
  # Annotate its Node with the transport addresses (transportInterface).
  - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
  - {apiGroups: [""], resources: [pods], verbs: [list, watch]}
  # Announce new Pods' addresses, and annotate Pods with their NodePortLocal ports.
  - {apiGroups: [""], resources: [pods/status], verbs: [patch]}
  # Report a Pod's problems in its Namespace, such as a broken port or an invalid annotation.
  - {apiGroups: [events.k8s.io], resources: [events], verbs: [create]}
  # Services and endpoints, for load balancing, external IPs from ExternalIPPools, NodePortLocal, `antctl
  # trace-packet` and finding antrea-controller.
  - {apiGroups: [""], resources: [services], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [servicecidrs], verbs: [list, watch]}
  # Read antrea-controller's CA, and which new Pods must wait while it is unreachable.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [antrea-ca, antrea-policy-subjects], verbs: [get]}
  # Report the agent's status. antrea-controller creates the object.
  - {apiGroups: [crd.antrea.io], resources: [antreaagentinfos], verbs: [patch]}
  # Read whether another Node answers probes.
  - {apiGroups: [crd.antrea.io], resources: [antreaagentinfos], verbs: [get]}
  # Watch Egress IPs and their eligible nodes, and report Egress status.
  - {apiGroups: [crd.antrea.io], resources: [egresses, externalippools], verbs: [list, watch]}
  - {apiGroups: [crd.antrea.io], resources: [egresses/status], verbs: [patch]}
  # Allocate Pod addresses from IPPools.
  - {apiGroups: [crd.antrea.io], resources: [ippools], verbs: [get, list, watch]}
  - {apiGroups: [crd.antrea.io], resources: [ippools/status], verbs: [patch]}
  # Watch Traceflows and report this node's observations.
  - {apiGroups: [crd.antrea.io], resources: [traceflows], verbs: [list, watch]}
  - {apiGroups: [crd.antrea.io], resources: [traceflows/status], verbs: [patch]}
  # For `antctl traceflow` in the agent's Pod.
  - {apiGroups: [crd.antrea.io], resources: [traceflows], verbs: [create, get, delete]}
  # Watch PacketCaptures, look up the address of the peer Pod, and report progress.
  - {apiGroups: [crd.antrea.io], resources: [packetcaptures], verbs: [list, watch]}
  - {apiGroups: [""], resources: [pods], verbs: [get]}
  - {apiGroups: [crd.antrea.io], resources: [packetcaptures/status], verbs: [patch]}
  # Watch flow export destinations, and the Namespaces that enable HTTP flow export.
  - {apiGroups: [crd.antrea.io], resources: [flowexporterdestinations], verbs: [list, watch]}
  - {apiGroups: [""], resources: [namespaces], verbs: [list, watch]}
  # Watch TrafficControls and the NodeLatencyMonitor. antrea-controller accepts only a Node's own latency report.
  - {apiGroups: [crd.antrea.io], resources: [trafficcontrols, nodelatencymonitors], verbs: [list, watch]}
  - {apiGroups: [stats.antrea.io], resources: [nodelatencystats], verbs: [create]}
  # Watch the gateways of this and other clusters, and publish a gateway's WireGuard key and report.
  - {apiGroups: [multicluster.crd.antrea.io], resources: [gateways, clusterinfoimports], verbs: [list, watch]}
  - {apiGroups: [multicluster.crd.antrea.io], resources: [gateways], verbs: [patch]}
  # The identities that Pods send to other clusters.
  - {apiGroups: [multicluster.crd.antrea.io], resources: [labelidentities], verbs: [list, watch]}
  # Authenticate and authorize clients of the agent's API.
  - {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
  - {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
  # Watch the Node's computed policies and report their status. antrea-py uses a single watch; upstream agents, which
  # still run during a migration, use the controlplane resources.
  - {nonResourceURLs: [/agentwatch], verbs: [get]}
  - {nonResourceURLs: [/agentreports], verbs: [post]}
  - {apiGroups: [controlplane.antrea.io], resources: [networkpolicies, appliedtogroups, addressgroups, egressgroups], verbs: [watch]}
  - {apiGroups: [controlplane.antrea.io], resources: [networkpolicies/status, nodestatssummaries], verbs: [create]}
  # Receive support bundle requests, including the file server's password, and report the upload status.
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
  # Read the memberlist gossip key.
  - {apiGroups: [""], resources: [secrets], resourceNames: [antrea-memberlist-keys], verbs: [list, watch]}
  # Log in to the file server of a PacketCapture.
  - {apiGroups: [""], resources: [secrets], resourceNames: [antrea-packetcapture-fileserver-auth], verbs: [get]}
  # When stopping, check whether another agent will maintain the saved policies for Nodes. Without this rule,
  # the agent assumes a rollback, and deletes them whenever its Pod is deleted.
  - {apiGroups: [apps], resources: [daemonsets], resourceNames: [antrea-agent], verbs: [get]}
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
  # Events about cluster-scoped objects such as Egresses go to this Namespace.
  - {apiGroups: [events.k8s.io], resources: [events], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: antrea-agent, namespace: default, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: antrea-agent}
subjects: [{kind: ServiceAccount, name: antrea-agent, namespace: kube-system}]

# Minimal permissions for antrea-controller. A test exercises each rule.
apiVersion: v1
kind: ServiceAccount
metadata: {name: antrea-controller, namespace: kube-system, labels: {app: antrea}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antrea-controller, labels: {app: antrea}}
rules:
  # Inputs for computing policies and Egress groups.
  - {apiGroups: [""], resources: [namespaces, nodes, pods, services], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch]}
  - {apiGroups: [crd.antrea.io], resources: [clusternetworkpolicies, networkpolicies, clustergroups, groups, tiers, externalentities, egresses], verbs: [list, watch]}
  - {apiGroups: [multicluster.crd.antrea.io], resources: [labelidentities, clusterinfoimports], verbs: [list, watch]}
  # The endpoints of a Service, for ConnectionReviews.
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list]}
  # Report the status of Antrea-native policies and groups.
  - {apiGroups: [crd.antrea.io], resources: [clusternetworkpolicies/status, networkpolicies/status, clustergroups/status, groups/status], verbs: [patch]}
  # Watch Kubernetes' cluster-wide policies and report their status, if their CRDs are installed.
  - {apiGroups: [policy.networking.k8s.io], resources: [clusternetworkpolicies, adminnetworkpolicies, baselineadminnetworkpolicies], verbs: [list, watch]}
  - {apiGroups: [policy.networking.k8s.io], resources: [clusternetworkpolicies/status, adminnetworkpolicies/status, baselineadminnetworkpolicies/status], verbs: [patch]}
  # Admission checks: an IP must be in its pool, a Traceflow's Pod must exist, and a started SupportBundleCollection
  # is immutable.
  - {apiGroups: [crd.antrea.io], resources: [externalippools], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [pods], verbs: [get]}
  - {apiGroups: [crd.antrea.io], resources: [supportbundlecollections], verbs: [list, watch]}
  # Machines outside of the cluster, and the ExternalEntities by which policies select them.
  - {apiGroups: [crd.antrea.io], resources: [externalnodes], verbs: [list, watch]}
  - {apiGroups: [crd.antrea.io], resources: [externalnodes/status], verbs: [patch]}
  - {apiGroups: [crd.antrea.io], resources: [externalentities], verbs: [create, patch, delete]}
  # Report SupportBundleCollection status. Access to a collection's Secret must be granted separately, by name.
  - {apiGroups: [crd.antrea.io], resources: [supportbundlecollections/status], verbs: [patch]}
  # Write IPs allocated from ExternalIPPools to an Egress's spec or a Service's status.
  - {apiGroups: [crd.antrea.io], resources: [egresses], verbs: [patch]}
  - {apiGroups: [crd.antrea.io], resources: [egresses/status, externalippools/status], verbs: [patch]}
  - {apiGroups: [""], resources: [services/status], verbs: [patch]}
  # Warn about pools that overlap a Service range.
  - {apiGroups: [networking.k8s.io], resources: [servicecidrs], verbs: [list]}
  # Reserve IPPool addresses for StatefulSets, release leaked ones and report usage.
  - {apiGroups: [crd.antrea.io], resources: [ippools], verbs: [list, watch]}
  - {apiGroups: [crd.antrea.io], resources: [ippools/status], verbs: [patch]}
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get, list, watch]}
  # Watch Traceflows and report their status.
  - {apiGroups: [crd.antrea.io], resources: [traceflows], verbs: [list, watch]}
  - {apiGroups: [crd.antrea.io], resources: [traceflows/status], verbs: [patch]}
  # LocalTraceflows are stored as Traceflows. `antctl traceflow` in its Pod needs the same rights.
  - {apiGroups: [crd.antrea.io], resources: [traceflows], verbs: [create, get, delete]}
  # LocalPacketCaptures are stored as PacketCaptures.
  - {apiGroups: [crd.antrea.io], resources: [packetcaptures], verbs: [list, watch, create, get, delete]}
  # Find an agent and relay a capture's file from it.
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
  - {apiGroups: [crd.antrea.io], resources: [antreaagentinfos], verbs: [get]}
  - {nonResourceURLs: [/packetcapturefile], verbs: [get]}
  # For `antctl packetcapture` in the controller's Pod.
  - {apiGroups: [reachability.antrea.io], resources: [packetcapturefiles/download], verbs: [get]}
  # Report a failed Service IP allocation or policy as an Event in the object's Namespace.
  - {apiGroups: [events.k8s.io], resources: [events], verbs: [create]}
  # Maintain the default Tiers.
  - {apiGroups: [crd.antrea.io], resources: [tiers], verbs: [get, create, patch]}
  # Authenticate and authorize clients of the controller's API.
  - {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
  - {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
  # Set the caBundle of APIServices, admission webhooks and conversion webhooks.
  - {apiGroups: [apiregistration.k8s.io], resources: [apiservices], verbs: [list, watch, patch]}
  # Without its Namespace, the flow aggregator's APIService would block the deletion of every Namespace.
  - {apiGroups: [apiregistration.k8s.io], resources: [apiservices], resourceNames: [v1alpha1.flow.antrea.io], verbs: [delete]}
  - {apiGroups: [admissionregistration.k8s.io], resources: [mutatingwebhookconfigurations, validatingwebhookconfigurations], verbs: [list, watch, patch]}
  - {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [list, watch, patch]}
  # To warn at startup if agents' writes are not limited to their own Nodes.
  - {apiGroups: [admissionregistration.k8s.io], resources: [validatingadmissionpolicybindings], resourceNames: [antrea-agent-own-node], verbs: [get]}
  # Read the agent reports that other replicas received.
  - {nonResourceURLs: [/replicas], verbs: [get]}
  # Report the controller's status, and create and delete each Node's AntreaAgentInfo.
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
  # Read kube-apiserver's front proxy CA and client CA.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [extension-apiserver-authentication], verbs: [list, watch]}
  # Maintain the serving certificate that replicas share, and publish the CA for agents and antctl.
  - {apiGroups: [""], resources: [secrets], resourceNames: [antrea-controller-tls], verbs: [get, list, watch, update]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [antrea-ca], verbs: [get, list, watch, patch]}
  # Which Pods policies select, for agents that cannot reach a controller.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [antrea-policy-subjects], verbs: [patch]}
  # Request tokens that only one agent accepts, to download capture files.
  - {apiGroups: [""], resources: [serviceaccounts/token], resourceNames: [antrea-controller], verbs: [create]}
  # Leader election.
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [antrea-controller], verbs: [list, watch, patch]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  # Discover the other replicas.
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  # The agents' memberlist gossip key, which is created once and never changed.
  - {apiGroups: [""], resources: [secrets], resourceNames: [antrea-memberlist-keys], verbs: [list, watch]}
  # RBAC cannot restrict create by resource name.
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
---
# For other tools that read the cluster's UUID. Nothing is bound to it here.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antrea-cluster-identity-reader, labels: {app: antrea}}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [antrea-cluster-identity], verbs: [get]}

# What a team can do in its own Namespace with the standard role view. Kubernetes includes view in edit and admin.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: aggregate-antrea-diagnostics-view
  labels: {app: antrea, rbac.authorization.k8s.io/aggregate-to-view: "true"}
rules:
  # antctl explain and what-if. A review stores nothing.
  - {apiGroups: [reachability.antrea.io], resources: [localconnectionreviews, localchangereviews], verbs: [create]}
  # antctl traceflow, for the Pods of the Namespace.
  - {apiGroups: [reachability.antrea.io], resources: [localtraceflows], verbs: [create, get, list, delete]}
  # Statistics and realization of the Namespace's policies.
  - {apiGroups: [stats.antrea.io], resources: [networkpolicystats, antreanetworkpolicystats], verbs: [get, list]}
  - {apiGroups: [reachability.antrea.io], resources: [stagedpolicies], verbs: [get, list]}
  - {apiGroups: [reachability.antrea.io], resources: [policystates], verbs: [watch]}
  # Flows with a source or destination in the Namespace, if the flow aggregator is installed.
  - {apiGroups: [flow.antrea.io], resources: [flows], verbs: [list, watch]}
---
# Captures contain payloads, so no standard role includes this one. A RoleBinding allows captures in its Namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antrea-packetcapture, labels: {app: antrea}}
rules:
  - {apiGroups: [reachability.antrea.io], resources: [localpacketcaptures], verbs: [create, get, list, delete]}
  - {apiGroups: [reachability.antrea.io], resources: [localpacketcaptures/download], verbs: [get]}
  # These are cluster-scoped: only a ClusterRoleBinding grants them.
  - {apiGroups: [crd.antrea.io], resources: [packetcaptures], verbs: [create, get, list, watch, delete]}
  - {apiGroups: [reachability.antrea.io], resources: [packetcapturefiles, packetcapturefiles/download], verbs: [get]}

apiVersion: v1
kind: Namespace
metadata: {name: flow-aggregator, labels: {app: flow-aggregator}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: flow-aggregator, namespace: flow-aggregator, labels: {app: flow-aggregator}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: flow-aggregator-role, labels: {app: flow-aggregator}}
rules:
  # Names and labels; Nodes and Services only with includeK8sUIDs.
  - {apiGroups: [""], resources: [pods, nodes, services], verbs: [list, watch]}
  # The cluster's UUID.
  - {apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}
  # Authenticate and authorize API clients, and publish the CA to kube-apiserver.
  - {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
  - {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
  - {apiGroups: [apiregistration.k8s.io], resources: [apiservices], resourceNames: [v1alpha1.flow.antrea.io], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: flow-aggregator-role-binding, labels: {app: flow-aggregator}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: flow-aggregator-role}
subjects: [{kind: ServiceAccount, name: flow-aggregator, namespace: flow-aggregator}]
---
# Lets the aggregator manage its certificates, and `antctl set flow-aggregator` in its Pod change its configuration.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: flow-aggregator-role, namespace: flow-aggregator, labels: {app: flow-aggregator}}
rules:
  - {apiGroups: [""], resources: [configmaps, secrets], verbs: [create]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [flow-aggregator-ca, flow-aggregator-configmap], verbs: [get, update]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [flow-aggregator-ca-tls, flow-aggregator-client-tls], verbs: [get, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: flow-aggregator-role-binding, namespace: flow-aggregator, labels: {app: flow-aggregator}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: flow-aggregator-role}
subjects: [{kind: ServiceAccount, name: flow-aggregator, namespace: flow-aggregator}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: flow-aggregator-role, namespace: kube-system, labels: {app: flow-aggregator}}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [antrea-cluster-identity], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [extension-apiserver-authentication], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: flow-aggregator-role-binding, namespace: kube-system, labels: {app: flow-aggregator}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: flow-aggregator-role}
subjects: [{kind: ServiceAccount, name: flow-aggregator, namespace: flow-aggregator}]
---
# Lets agents read the credentials for connecting to the aggregator.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: flow-aggregator-exporter-role, namespace: flow-aggregator, labels: {app: flow-aggregator}}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [flow-aggregator-ca], verbs: [get]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [flow-aggregator-client-tls], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: flow-aggregator-exporter-role-binding, namespace: flow-aggregator, labels: {app: flow-aggregator}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: flow-aggregator-exporter-role}
subjects: [{kind: ServiceAccount, name: antrea-agent, namespace: kube-system}]
---
# For users. Bound in a Namespace, it grants access to flows with a source or destination there.
# flows/peers adds the names, labels and policies of peers in other Namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antrea-flow-reader, labels: {app: flow-aggregator}}
rules:
  - {apiGroups: [flow.antrea.io], resources: [flows, flows/peers], verbs: [list, watch]}

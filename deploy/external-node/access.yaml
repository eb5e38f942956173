# Permissions for one machine's agent; a test exercises each rule. Replace vm-1 and vm-ns for another machine.
apiVersion: v1
kind: ServiceAccount
metadata: {name: vm-1, namespace: vm-ns, labels: {app: antrea}}
---
# Its token, which is valid until this Secret is deleted.
apiVersion: v1
kind: Secret
type: kubernetes.io/service-account-token
metadata:
  name: vm-1-token
  namespace: vm-ns
  labels: {app: antrea}
  annotations: {kubernetes.io/service-account.name: vm-1}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: "antrea-external-node:vm-ns:vm-1", namespace: vm-ns, labels: {app: antrea}}
rules:
  # Its own ExternalNode. It cannot change the labels by which policies select it.
  - {apiGroups: [crd.antrea.io], resources: [externalnodes], resourceNames: [vm-1], verbs: [list, watch]}
  # antrea-controller lets the account act only for the ExternalNodes of this rule.
  - {apiGroups: [crd.antrea.io], resources: [externalnodes/status], resourceNames: [vm-1], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: "antrea-external-node:vm-ns:vm-1", namespace: vm-ns, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "antrea-external-node:vm-ns:vm-1"}
subjects: [{kind: ServiceAccount, name: vm-1, namespace: vm-ns}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: "antrea-external-node:vm-ns:vm-1", namespace: kube-system, labels: {app: antrea}}
rules:
  # Find antrea-controller and verify its certificate.
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [antrea-ca], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: "antrea-external-node:vm-ns:vm-1", namespace: kube-system, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "antrea-external-node:vm-ns:vm-1"}
subjects: [{kind: ServiceAccount, name: vm-1, namespace: vm-ns}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "antrea-external-node:vm-ns:vm-1", labels: {app: antrea}}
rules:
  # Watch computed policies and report their status.
  - {nonResourceURLs: [/agentwatch], verbs: [get]}
  - {nonResourceURLs: [/agentreports], verbs: [post]}
  - {apiGroups: [controlplane.antrea.io], resources: [nodestatssummaries], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "antrea-external-node:vm-ns:vm-1", labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "antrea-external-node:vm-ns:vm-1"}
subjects: [{kind: ServiceAccount, name: vm-1, namespace: vm-ns}]

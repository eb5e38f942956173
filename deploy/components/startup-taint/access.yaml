apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antrea-controller-startup-taint, labels: {app: antrea}}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: antrea-controller-startup-taint, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: antrea-controller-startup-taint}
subjects: [{kind: ServiceAccount, name: antrea-controller, namespace: kube-system}]

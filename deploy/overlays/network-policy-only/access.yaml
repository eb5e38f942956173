apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antrea-agent-chained, labels: {app: antrea}}
rules:
  # Report that a Pod has started without Antrea's plugin.
  - {apiGroups: [events.k8s.io], resources: [events], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: antrea-agent-chained, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: antrea-agent-chained}
subjects: [{kind: ServiceAccount, name: antrea-agent, namespace: kube-system}]

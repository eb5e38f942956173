apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: antrea-agent-pod-ranges, namespace: kube-system, labels: {app: antrea}}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [kubeadm-config, kube-proxy], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: antrea-agent-pod-ranges, namespace: kube-system, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: antrea-agent-pod-ranges}
subjects: [{kind: ServiceAccount, name: antrea-agent, namespace: kube-system}]

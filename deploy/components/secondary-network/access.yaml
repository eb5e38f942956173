apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antrea-agent-secondary-network, labels: {app: antrea}}
rules:
  - {apiGroups: [k8s.cni.cncf.io], resources: [network-attachment-definitions], verbs: [get]}
  - {apiGroups: [crd.antrea.io], resources: [antreanodeconfigs], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: antrea-agent-secondary-network, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: antrea-agent-secondary-network}
subjects: [{kind: ServiceAccount, name: antrea-agent, namespace: kube-system}]

apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antrea-agent-bgp, labels: {app: antrea}}
rules:
  - {apiGroups: [crd.antrea.io], resources: [bgppolicies], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: antrea-agent-bgp, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: antrea-agent-bgp}
subjects: [{kind: ServiceAccount, name: antrea-agent, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: antrea-agent-bgp, namespace: kube-system, labels: {app: antrea}}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [antrea-bgp-passwords], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: antrea-agent-bgp, namespace: kube-system, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: antrea-agent-bgp}
subjects: [{kind: ServiceAccount, name: antrea-agent, namespace: kube-system}]

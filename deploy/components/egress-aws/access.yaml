# The controller records here which addresses it has assigned.
apiVersion: v1
kind: ConfigMap
metadata: {name: antrea-egress-aws, namespace: kube-system, labels: {app: antrea}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: antrea-controller-egress-aws, namespace: kube-system, labels: {app: antrea}}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [antrea-egress-aws], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: antrea-controller-egress-aws, namespace: kube-system, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: antrea-controller-egress-aws}
subjects: [{kind: ServiceAccount, name: antrea-controller, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antrea-controller-egress-aws, labels: {app: antrea}}
rules:
  # Annotate Nodes with the number of Egress IPs that their interface can have.
  - {apiGroups: [""], resources: [nodes], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: antrea-controller-egress-aws, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: antrea-controller-egress-aws}
subjects: [{kind: ServiceAccount, name: antrea-controller, namespace: kube-system}]

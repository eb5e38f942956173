# Additional agent and controller permissions for the feature gate IPsecCertAuth.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antrea-agent-ipsec, labels: {app: antrea}}
rules:
  - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [create, get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: antrea-agent-ipsec, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: antrea-agent-ipsec}
subjects: [{kind: ServiceAccount, name: antrea-agent, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: antrea-agent-ipsec, namespace: kube-system, labels: {app: antrea}}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [antrea-ipsec-ca], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: antrea-agent-ipsec, namespace: kube-system, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: antrea-agent-ipsec}
subjects: [{kind: ServiceAccount, name: antrea-agent, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antrea-controller-ipsec, labels: {app: antrea}}
rules:
  - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [list, watch]}
  - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests/approval, certificatesigningrequests/status], verbs: [update]}
  - {apiGroups: [certificates.k8s.io], resources: [signers], resourceNames: [antrea.io/antrea-agent-ipsec-tunnel], verbs: [approve, sign]}
  # Check that the Node named in a request exists.
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: antrea-controller-ipsec, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: antrea-controller-ipsec}
subjects: [{kind: ServiceAccount, name: antrea-controller, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: antrea-controller-ipsec, namespace: kube-system, labels: {app: antrea}}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [antrea-ipsec-ca], verbs: [list, watch, patch]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [antrea-ipsec-ca], verbs: [list, watch, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: antrea-controller-ipsec, namespace: kube-system, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: antrea-controller-ipsec}
subjects: [{kind: ServiceAccount, name: antrea-controller, namespace: kube-system}]

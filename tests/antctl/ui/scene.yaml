# What the tests and the pictures of antctl ui look at. The Pods are in scene.py.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web, namespace: shop}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress: [{from: [{podSelector: {}}], ports: [{port: 80}]}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: db, namespace: shop}
spec:
  podSelector: {matchLabels: {app: db}}
  ingress: [{from: [{podSelector: {matchLabels: {app: web}}}], ports: [{port: 5432}]}]
---
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: protect-payments}
spec:
  tier: securityops
  priority: 10
  appliedTo: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: payments}}}]
  ingress:
  - {name: checkout, action: Allow, from: [{podSelector: {matchLabels: {app: web}}}], ports: [{port: 8443}]}
  - {name: others, action: Reject}
---
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: scrape-metrics}
spec:
  tier: securityops
  priority: 5
  appliedTo: [{namespaceSelector: {}}]
  ingress:
  - {name: metrics, action: Allow, from: [{podSelector: {matchLabels: {app: prometheus}}}], ports: [{port: 9090}]}
---
apiVersion: crd.antrea.io/v1beta1
kind: NetworkPolicy
metadata: {name: db-stays-inside, namespace: shop}
spec:
  priority: 1
  appliedTo: [{podSelector: {matchLabels: {app: db}}}]
  egress: [{name: all, action: Drop}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: default-deny
  namespace: office
  annotations: {policy.antrea.io/enforcement: audit, owner: helpdesk}
spec: {podSelector: {}, policyTypes: [Ingress]}
---
apiVersion: crd.antrea.io/v1beta1
kind: ExternalIPPool
metadata: {name: outside}
spec:
  ipRanges: [{start: 172.31.0.100, end: 172.31.0.107}]
  nodeSelector: {matchLabels: {kubernetes.io/hostname: node-1}}
---
apiVersion: crd.antrea.io/v1beta1
kind: Egress
metadata: {name: bank}
spec:
  appliedTo: {podSelector: {matchLabels: {app: gateway}}}
  externalIPPool: outside

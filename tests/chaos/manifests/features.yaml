apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: NodePort
  clusterIP: 10.96.0.80
  selector: {name: web}
  ports:
    - {name: open, port: 80, nodePort: 30080}
    - {name: denied-tcp, port: 81}
    - {name: denied-udp, port: 81, protocol: UDP}
---
apiVersion: v1
kind: Service
metadata: {name: advertised}
spec:
  externalIPs: [198.18.0.80]
  externalTrafficPolicy: Local
  selector: {name: web}
  ports: [{port: 80}]
---
apiVersion: crd.antrea.io/v1beta1
kind: ExternalIPPool
metadata: {name: pool}
spec:
  ipRanges: [{start: 172.31.0.100, end: 172.31.0.120}]
  nodeSelector:
    matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node-2, node-3]}]
---
apiVersion: crd.antrea.io/v1beta1
kind: Egress
metadata: {name: billing}
spec:
  appliedTo: {podSelector: {matchLabels: {name: billing}}}
  externalIPPool: pool
  egressIP: 172.31.0.100
---
apiVersion: crd.antrea.io/v1beta1
kind: ExternalIPPool
metadata: {name: shop}
spec:
  ipRanges: [{start: 172.31.0.130, end: 172.31.0.139}]
  nodeSelector:
    matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node-2, node-3]}]
---
apiVersion: crd.antrea.io/v1beta1
kind: Egress
metadata: {name: shop}
spec:
  appliedTo: {podSelector: {matchExpressions: [{key: name, operator: In, values: [shop, client]}]}}
  externalIPPools: [shop, shop]
  egressIPs: [172.31.0.130, 172.31.0.131]
  strictEnforcement: true
---
apiVersion: crd.antrea.io/v1beta1
kind: Egress
metadata: {name: partner}
spec:
  appliedTo: {podSelector: {matchLabels: {name: shop}}}
  externalIPPool: shop
  egressIP: 172.31.0.139
  destinations: [{cidr: 172.31.0.192/26, except: [172.31.0.240/28]}]
---
apiVersion: crd.antrea.io/v1alpha2
kind: TrafficControl
metadata: {name: mirror}
spec:
  appliedTo: {podSelector: {matchLabels: {name: web}}}
  direction: Both
  action: Mirror
  targetPort: {ovsInternal: {name: mirror0}}
---
apiVersion: crd.antrea.io/v1alpha1
kind: NodeLatencyMonitor
metadata: {name: default}
spec: {pingIntervalSeconds: 2}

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
apiVersion: crd.antrea.io/v1alpha1
kind: BGPPolicy
metadata: {name: rack}
spec:
  nodeSelector: {}
  localASN: 64512
  advertisements: {pod: {}, service: {ipTypes: [ExternalIP]}}
  bgpPeers: [{address: 172.31.0.254, asn: 65000}]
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

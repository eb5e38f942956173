apiVersion: crd.antrea.io/v1beta1
kind: ExternalIPPool
metadata: {name: pool}
spec: {ipRanges: [{start: 172.31.0.100, end: 172.31.0.120}], nodeSelector: {}}
---
apiVersion: crd.antrea.io/v1alpha1
kind: BGPPolicy
metadata: {name: rack}
spec:
  nodeSelector: {}
  localASN: 64512
  advertisements: {pod: {}, service: {ipTypes: [LoadBalancerIP]}}
  bgpPeers: [{address: 172.31.0.254, asn: 65000}]

apiVersion: crd.antrea.io/v1alpha1
kind: BGPPolicy
metadata: {name: rack}
spec:
  nodeSelector: {}
  localASN: 64512
  advertisements: {pod: {}, service: {ipTypes: [ExternalIP]}}
  bgpPeers: [{address: 172.31.0.254, asn: 65000}]

apiVersion: crd.antrea.io/v1alpha1
kind: AntreaNodeConfig
metadata: {name: all-nodes}
spec:
  nodeSelector: {}
  secondaryNetwork:
    ovsBridges: [{bridgeName: br-secondary, physicalInterfaces: [{name: trunk0}]}]
---
apiVersion: crd.antrea.io/v1beta1
kind: IPPool
metadata: {name: storage}
spec:
  ipRanges: [{start: 10.100.0.10, end: 10.100.0.49}]
  subnetInfo: {gateway: 10.100.0.1, prefixLength: 24, vlan: 100}
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: storage}
spec:
  config: '{"type": "antrea", "networkType": "vlan", "ipam": {"type": "antrea", "ippools": ["storage"]}}'
---
# For primary interfaces, in bridging mode.
apiVersion: crd.antrea.io/v1beta1
kind: IPPool
metadata: {name: servers}
spec:
  ipRanges: [{start: 172.31.9.10, end: 172.31.9.49}]
  subnetInfo: {gateway: 172.31.0.254, prefixLength: 16}

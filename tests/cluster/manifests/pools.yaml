# A StatefulSet with addresses of the nodes' network, and two Pods with a second interface on a VLAN.
apiVersion: v1
kind: Namespace
metadata: {name: pools}
---
apiVersion: crd.antrea.io/v1beta1
kind: IPPool
metadata: {name: servers}
spec:
  ipRanges: [{start: 172.30.0.200, end: 172.30.0.209}]
  subnetInfo: {gateway: 172.30.0.1, prefixLength: 24}
---
apiVersion: crd.antrea.io/v1beta1
kind: IPPool
metadata: {name: storage}
spec:
  ipRanges: [{start: 192.0.2.10, end: 192.0.2.19}]
  subnetInfo: {gateway: 192.0.2.1, prefixLength: 24, vlan: 100}
---
apiVersion: crd.antrea.io/v1alpha1
kind: AntreaNodeConfig
metadata: {name: all-nodes}
spec:
  nodeSelector: {}
  secondaryNetwork:
    ovsBridges: [{bridgeName: br-secondary, physicalInterfaces: [{name: eth0, allowedVLANs: ["100"]}]}]
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: storage, namespace: pools}
spec:
  config: '{"type": "antrea", "networkType": "vlan", "ipam": {"type": "antrea", "ippools": ["storage"]}}'
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: pools}
spec:
  replicas: 2
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: db}}
  template:
    metadata:
      labels: {app: db}
      annotations: {ipam.antrea.io/ippools: servers}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: web, image: AGNHOST, args: [netexec]}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: storage, namespace: pools}
spec:
  selector: {matchLabels: {app: storage}}
  template:
    metadata:
      labels: {app: storage}
      annotations: {k8s.v1.cni.cncf.io/networks: storage}
    spec:
      terminationGracePeriodSeconds: 1
      initContainers: [{name: first, image: AGNHOST, command: [cat, /proc/net/dev]}]
      containers: [{name: web, image: AGNHOST, args: [netexec]}]

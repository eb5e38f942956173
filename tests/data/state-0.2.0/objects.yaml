kind: AntreaAgentInfo
apiVersion: crd.antrea.io/v1beta1
metadata:
  name: node-1
  uid: 4adeb03e-d0a9-47cd-a0d3-9f00081a60a4
  resourceVersion: '3862423443601359323'
  creationTimestamp: '2026-12-29T21:51:39Z'
  generation: 4
  annotations:
    node.antrea.io/source-nat: '{"masquerade":true,"egress":true,"exceptCIDRs":[]}'
    node.antrea.io/packet-path: '{"trafficMode":"encap","userspaceDatapath":true,"proxy":true,"proxyAll":false,"proxyLoadBalancerIPs":true,"skipServices":[],"serviceProxyName":"","nodePortAddresses":[],"dsr":false,"dsrByDefault":false,"nodeHints":false,"nodePolicies":false,"exemptPorts":["10349/TCP","10350/TCP","10351/TCP","6081/UDP","10351/UDP"],"filtersMasqueraded":true,"multicast":false}'
version: v2.7.0+antrea-py.0.2.0
podRef:
  kind: Pod
  namespace: kube-system
  name: antrea-agent-node-1
nodeRef:
  kind: Node
  name: node-1
nodeSubnets:
- 10.10.1.0/24
ovsInfo:
  version: 3.1.0
  bridgeName: br-int
  flowTable:
    PipelineRootClassifier: 4
    ARPSpoofGuard: 2
    ARPResponder: 3
    Classifier: 5
    SpoofGuard: 2
    UnSNAT: 3
    ConntrackZone: 3
    ConntrackState: 11
    PreRoutingClassifier: 2
    SessionAffinity: 1
    ServiceLB: 5
    EndpointDNAT: 6
    AntreaPolicyEgressRule: 11
    EgressRule: 1
    EgressDefaultRule: 1
    EgressMetric: 3
    L3Forwarding: 12
    EgressMark: 8
    L3DecTTL: 3
    SNATMark: 4
    SNAT: 5
    L2ForwardingCalc: 5
    IngressSecurityClassifier: 8
    AntreaPolicyIngressRule: 8
    IngressRule: 1
    IngressDefaultRule: 1
    IngressMetric: 1
    ConntrackCommit: 4
    Output: 11
networkPolicyControllerInfo:
  networkPolicyNum: 1
  appliedToGroupNum: 1
agentConditions:
- type: AgentHealthy
  status: 'True'
  lastHeartbeatTime: '2026-12-29T21:51:57Z'
- type: ControllerConnectionUp
  status: 'True'
  lastHeartbeatTime: '2026-12-29T21:51:57Z'
- type: OVSDBConnectionUp
  status: 'True'
  lastHeartbeatTime: '2026-12-29T21:51:57Z'
- type: OpenflowConnectionUp
  status: 'True'
  lastHeartbeatTime: '2026-12-29T21:51:57Z'
- type: SecondaryBridgeReady
  status: 'True'
  reason: Configured
  message: 'AntreaNodeConfig all-nodes: bridge br-secondary with trunk0'
  lastHeartbeatTime: '2026-12-29T21:51:57Z'
apiPort: 10350
nodePortLocalPortRange: 61000-62000
networkInfo:
  transportInterface: br-phy
  transportInterfaceMTU: 1600
  podMTU: 1550
  transportInterfaceIPs:
  - 172.31.0.1/16
apiCABundle: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1JSUJ5VENDQVcrZ0F3SUJBZ0lVWm5TL3ExNHFzSUFtaDVrUEdvS0tMZ0g1L3RRd0NnWUlLb1pJemowRUF3SXcKSWpFZ01CNEdBMVVFQXd3WGJHOWpZV3hvYjNOMExXTmhRREUzT1RnMU9ERXhNREV3SGhjTk1qWXhNakk1TWpBMQpNVFF4V2hjTk1qY3hNakk1TWpBMU1UUXhXakFmTVIwd0d3WURWUVFEREJSc2IyTmhiR2h2YzNSQU1UYzVPRFU0Ck1URXdNVEJaTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSEEwSUFCQ20xU1JYZmZHYTg1MFd0U0pkZTVFcXMKdkIrb0ozZE9xVHNaU05ENVNVUmpvMzZqRVlaNHpFRDVyekVUUVpTZTRkY0tvOHJGMWFTTytISHd6Tm9WNXYyagpnWVV3Z1lJd0RBWURWUjBUQVFIL0JBSXdBREFPQmdOVkhROEJBZjhFQkFNQ0I0QXdFd1lEVlIwbEJBd3dDZ1lJCkt3WUJCUVVIQXdFd0h3WURWUjBqQkJnd0ZvQVVaVlk1NG5VbjhIMThtcjNxb2RKVm5CeVY3M0V3TEFZRFZSMFIKQkNVd0k0SUpiRzlqWVd4b2IzTjBod1IvQUFBQmh4QUFBQUFBQUFBQUFBQUFBQUFBQUFBQk1Bb0dDQ3FHU000OQpCQU1DQTBnQU1FVUNJUUQ5VjdrL0JPNjBSYjEwSmxaK2ErVG9va2lTNmZJVTFuQUlzZFlTSGNpZTBRSWdmSEMzCk1oeFFRdGFGaHdPN3oyY0pUc1ltT3lTV28xOHhzRUZpWHBKZEFLST0KLS0tLS1FTkQgQ0VSVElGSUNBVEUtLS0tLQotLS0tLUJFR0lOIENFUlRJRklDQVRFLS0tLS0KTUlJQmlEQ0NBUzZnQXdJQkFnSVVERWNEVHlSZ3FRUmpwM0ZoczhVSmFWaHVrdFF3Q2dZSUtvWkl6ajBFQXdJdwpJakVnTUI0R0ExVUVBd3dYYkc5allXeG9iM04wTFdOaFFERTNPVGcxT0RFeE1ERXdIaGNOTWpZeE1qSTVNakExCk1UUXhXaGNOTWpjeE1qSTVNakExTVRReFdqQWlNU0F3SGdZRFZRUUREQmRzYjJOaGJHaHZjM1F0WTJGQU1UYzUKT0RVNE1URXdNVEJaTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSEEwSUFCTFdFK2JmTjZra21uYkhrUkZaaAp1blhUZStzdUxtVXVyVmdPWURuMTFYbEpmSE0yaTNPRDhoSzcwRlRuRmUxUmFkc2wvZm1td3gvMlZvVXh4S3N6CnMzNmpRakJBTUE4R0ExVWRFd0VCL3dRRk1BTUJBZjh3RGdZRFZSMFBBUUgvQkFRREFnR0dNQjBHQTFVZERnUVcKQkJSbFZqbmlkU2Z3Zlh5YXZlcWgwbFdjSEpYdmNUQUtCZ2dxaGtqT1BRUURBZ05JQURCRkFpRUF4V3ptYjNYMgo0c2ZCSWJXWElTZFplajN3NncvN09PUnltWW5hMjZ2UG8wY0NJRXN0YXlGZWdEd1RuZnhBLytMUXFrREVYdWZCCkMyK2o4eEhoUng3dDNVSXUKLS0tLS1FTkQgQ0VSVElGSUNBVEUtLS0tLQo=
localPodNum: 1
---
kind: AntreaAgentInfo
apiVersion: crd.antrea.io/v1beta1
metadata:
  name: node-2
  uid: 17293e09-267e-4106-af9e-70e25a710ee9
  resourceVersion: '3862423443601359353'
  creationTimestamp: '2026-12-29T21:51:49Z'
  generation: 3
  annotations:
    node.antrea.io/source-nat: '{"masquerade":true,"egress":true,"exceptCIDRs":[]}'
    node.antrea.io/packet-path: '{"trafficMode":"encap","userspaceDatapath":true,"proxy":true,"proxyAll":false,"proxyLoadBalancerIPs":true,"skipServices":[],"serviceProxyName":"","nodePortAddresses":[],"dsr":false,"dsrByDefault":false,"nodeHints":false,"nodePolicies":false,"exemptPorts":["10349/TCP","10350/TCP","10351/TCP","6081/UDP","10351/UDP"],"filtersMasqueraded":true,"multicast":false}'
version: v2.7.0+antrea-py.0.2.0
podRef:
  kind: Pod
  namespace: kube-system
  name: antrea-agent-node-2
nodeRef:
  kind: Node
  name: node-2
nodeSubnets:
- 10.10.2.0/24
ovsInfo:
  version: 3.1.0
  bridgeName: br-int
  flowTable:
    PipelineRootClassifier: 4
    ARPSpoofGuard: 3
    ARPResponder: 3
    Classifier: 6
    SpoofGuard: 3
    UnSNAT: 3
    ConntrackZone: 3
    ConntrackState: 11
    PreRoutingClassifier: 2
    SessionAffinity: 1
    ServiceLB: 6
    EndpointDNAT: 7
    AntreaPolicyEgressRule: 11
    EgressRule: 1
    EgressDefaultRule: 1
    EgressMetric: 3
    L3Forwarding: 12
    EgressMark: 7
    L3DecTTL: 3
    SNATMark: 4
    SNAT: 5
    L2ForwardingCalc: 6
    IngressSecurityClassifier: 8
    AntreaPolicyIngressRule: 8
    IngressRule: 1
    IngressDefaultRule: 1
    IngressMetric: 1
    ConntrackCommit: 4
    Output: 11
networkPolicyControllerInfo:
  networkPolicyNum: 1
  appliedToGroupNum: 1
agentConditions:
- type: AgentHealthy
  status: 'True'
  lastHeartbeatTime: '2026-12-29T21:52:00Z'
- type: ControllerConnectionUp
  status: 'True'
  lastHeartbeatTime: '2026-12-29T21:52:00Z'
- type: OVSDBConnectionUp
  status: 'True'
  lastHeartbeatTime: '2026-12-29T21:52:00Z'
- type: OpenflowConnectionUp
  status: 'True'
  lastHeartbeatTime: '2026-12-29T21:52:00Z'
- type: SecondaryBridgeReady
  status: 'True'
  reason: Configured
  message: 'AntreaNodeConfig all-nodes: bridge br-secondary with trunk0'
  lastHeartbeatTime: '2026-12-29T21:52:00Z'
apiPort: 10350
nodePortLocalPortRange: 61000-62000
networkInfo:
  transportInterface: br-phy
  transportInterfaceMTU: 1600
  podMTU: 1550
  transportInterfaceIPs:
  - 172.31.0.2/16
apiCABundle: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1JSUJ5akNDQVcrZ0F3SUJBZ0lVVEswT2NrdnRrOTNXTENJT3RMendNeHBGOHZ3d0NnWUlLb1pJemowRUF3SXcKSWpFZ01CNEdBMVVFQXd3WGJHOWpZV3hvYjNOMExXTmhRREUzT1RnMU9ERXhNVFV3SGhjTk1qWXhNakk1TWpBMQpNVFUxV2hjTk1qY3hNakk1TWpBMU1UVTFXakFmTVIwd0d3WURWUVFEREJSc2IyTmhiR2h2YzNSQU1UYzVPRFU0Ck1URXhOVEJaTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSEEwSUFCUDVsWHNreHBQSnJEd3dSWjNBa0FkWTYKUDM2a1o2a2I3aUN1RFZFN0N6SCtBcnV6YVkvY2xWYUMwYnB5WmROTytpejdMZkJ1TTJyQ3hZekx1dmpzUzRtagpnWVV3Z1lJd0RBWURWUjBUQVFIL0JBSXdBREFPQmdOVkhROEJBZjhFQkFNQ0I0QXdFd1lEVlIwbEJBd3dDZ1lJCkt3WUJCUVVIQXdFd0h3WURWUjBqQkJnd0ZvQVVUeVRQR2QrdFhGaC9TVnFMeEd0RFBaQ2ZNK013TEFZRFZSMFIKQkNVd0k0SUpiRzlqWVd4b2IzTjBod1IvQUFBQmh4QUFBQUFBQUFBQUFBQUFBQUFBQUFBQk1Bb0dDQ3FHU000OQpCQU1DQTBrQU1FWUNJUURzdVlmQ3pBZ2NFZUdwd2g4OXJ4d3haOEdZZ1dNdThDeWdPVkZvbys3TjhRSWhBTnJZCjZBSlVBQ3J3TVBOc2s1cld2VWhrUm1nOURNeHdDVTlROEl2L3U2MkcKLS0tLS1FTkQgQ0VSVElGSUNBVEUtLS0tLQotLS0tLUJFR0lOIENFUlRJRklDQVRFLS0tLS0KTUlJQmh6Q0NBUzZnQXdJQkFnSVVNTUJKOG1PQjkyYTU1M0J3ZUpUUDhXQU82UW93Q2dZSUtvWkl6ajBFQXdJdwpJakVnTUI0R0ExVUVBd3dYYkc5allXeG9iM04wTFdOaFFERTNPVGcxT0RFeE1UVXdIaGNOTWpZeE1qSTVNakExCk1UVTFXaGNOTWpjeE1qSTVNakExTVRVMVdqQWlNU0F3SGdZRFZRUUREQmRzYjJOaGJHaHZjM1F0WTJGQU1UYzUKT0RVNE1URXhOVEJaTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSEEwSUFCRHFWODlKbWNJYTFBaGNnK3pSNAo2Rm9SOFc1TjBmTnpMbUNKZGMvazcwQ1RMcG1oelVUdjJ2Y0l3aHVBWjlqa3RCNzlrVXU5TXVJcm51cnF6alVvCnZOMmpRakJBTUE4R0ExVWRFd0VCL3dRRk1BTUJBZjh3RGdZRFZSMFBBUUgvQkFRREFnR0dNQjBHQTFVZERnUVcKQkJSUEpNOFozNjFjV0g5SldvdkVhME05a0o4ejR6QUtCZ2dxaGtqT1BRUURBZ05IQURCRUFpQWZJbzN1OENOWgp5WGZtL1BhcTR1b2dUMUFQcXlHTVJuc2RVT1RacW1MSFB3SWdNSHVKOGt3SkVzM242dWN1YkFxallNNlAzVXFCCnZBM2F5c0pJZ1lnSXVVZz0KLS0tLS1FTkQgQ0VSVElGSUNBVEUtLS0tLQo=
localPodNum: 1
---
kind: AntreaControllerInfo
apiVersion: crd.antrea.io/v1beta1
metadata:
  name: antrea-controller
  uid: ebda41e7-b9ba-4d02-b623-9e939bad7ef2
  resourceVersion: '3862423443601359289'
  creationTimestamp: '2026-12-29T21:51:39Z'
  generation: 3
version: v2.7.0+antrea-py.0.2.0
podRef:
  kind: Pod
  namespace: kube-system
  name: antrea-controller
nodeRef:
  kind: Node
  name: control-plane
serviceRef:
  kind: Service
  name: antrea
networkPolicyControllerInfo:
  networkPolicyNum: 1
  appliedToGroupNum: 1
controllerConditions:
- type: ControllerHealthy
  status: 'True'
  lastHeartbeatTime: '2026-12-29T21:51:56Z'
apiPort: 10349
connectedAgentNum: 2
---
kind: AntreaNodeConfig
apiVersion: crd.antrea.io/v1alpha1
metadata:
  name: all-nodes
  uid: 0f997bab-d66e-4a0a-b4a6-a2aada7e61cd
  resourceVersion: '3862423443601359277'
  creationTimestamp: '2026-12-29T21:51:55Z'
  generation: 1
spec:
  nodeSelector: {}
  secondaryNetwork:
    ovsBridges:
    - bridgeName: br-secondary
      physicalInterfaces:
      - name: trunk0
        allowedVLANs:
        - 100-199
      enableMulticastSnooping: false
---
kind: ClusterInfoImport
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: cluster-2-clusterinfo
  namespace: kube-system
  uid: f49341e7-2d3f-410d-9920-e74fcea6d40c
  resourceVersion: '3862423443601359231'
  annotations:
    multicluster.antrea.io/path: direct
    multicluster.antrea.io/cluster-details: '{"version":1,"tunnelType":"geneve","tunnelPort":6081,"mtu":1550,"encryption":"none","podCIDRs":["10.11.0.0/16"],"gateways":[{"name":"node-1","gatewayIP":"172.22.0.1","publicKey":""}]}'
  creationTimestamp: '2026-12-29T21:51:45Z'
  generation: 1
spec:
  clusterID: cluster-2
  serviceCIDR: 10.97.0.0/16
  gatewayInfos:
  - gatewayIP: 172.22.0.1
  podCIDRs:
  - 10.11.0.0/16
status:
  conditions:
  - type: Accepted
    status: 'True'
    reason: Direct
    message: Pods reach each other with their own addresses.
    lastTransitionTime: '2026-12-29T21:51:45Z'
  - type: Reachable
    status: 'True'
    reason: ProbesAnswered
    message: A gateway reaches the cluster.
    lastTransitionTime: '2026-12-29T21:51:46Z'
---
kind: ClusterSet
apiVersion: multicluster.crd.antrea.io/v1alpha2
metadata:
  name: lab
  namespace: antrea-multicluster
  uid: f9e903eb-96fe-411c-94c8-880980c65909
  resourceVersion: '3862423443601359222'
  creationTimestamp: '2026-12-29T21:51:42Z'
  generation: 1
spec:
  clusterID: cluster-1
  namespace: antrea-multicluster
  leaders:
  - clusterID: cluster-1
status:
  totalClusters: 2
  readyClusters: 2
  observedGeneration: 1
  conditions:
  - type: Ready
    status: 'True'
    lastTransitionTime: '2026-12-29T21:51:42Z'
  clusterStatuses:
  - clusterID: cluster-1
    conditions:
    - type: Ready
      status: 'True'
      reason: Connected
      message: Member Connected
      lastTransitionTime: '2026-12-29T21:51:44Z'
  - clusterID: cluster-2
    conditions:
    - type: Ready
      status: 'True'
      reason: Connected
      message: Member Connected
      lastTransitionTime: '2026-12-29T21:51:45Z'
---
kind: ClusterSet
apiVersion: multicluster.crd.antrea.io/v1alpha2
metadata:
  name: lab
  namespace: kube-system
  uid: dda7c4a0-764e-464f-98ec-d78cb9193def
  resourceVersion: '3862423443601359212'
  creationTimestamp: '2026-12-29T21:51:43Z'
  generation: 1
spec:
  clusterID: cluster-1
  namespace: antrea-multicluster
  leaders:
  - clusterID: cluster-1
    server: https://127.0.0.1:43047
    secret: cluster-1-token
status:
  totalClusters: 1
  readyClusters: 1
  observedGeneration: 1
  conditions:
  - type: Ready
    status: 'True'
    lastTransitionTime: '2026-12-29T21:51:44Z'
  clusterStatuses:
  - clusterID: cluster-1
    conditions:
    - type: Ready
      status: 'True'
      lastTransitionTime: '2026-12-29T21:51:44Z'
    - type: IsLeader
      status: 'True'
      message: This leader cluster is the leader for local cluster
      lastTransitionTime: '2026-12-29T21:51:44Z'
---
kind: Egress
apiVersion: crd.antrea.io/v1beta1
metadata:
  name: out
  uid: c9a77b81-c218-460f-90b7-79933c634550
  resourceVersion: '3862423443601359357'
  creationTimestamp: '2026-12-29T21:51:56Z'
  generation: 2
spec:
  appliedTo:
    podSelector: {}
  externalIPPool: pool
  egressIP: 172.31.0.100
status:
  egressNode: node-2
  egressIP: 172.31.0.100
  conditions:
  - type: IPAssigned
    status: 'True'
    lastTransitionTime: '2026-12-29T21:51:57Z'
    reason: Assigned
    message: EgressIP is successfully assigned to EgressNode
  - type: IPAllocated
    status: 'True'
    lastTransitionTime: '2026-12-29T21:51:56Z'
    reason: Allocated
    message: EgressIP is successfully allocated
---
kind: ExternalIPPool
apiVersion: crd.antrea.io/v1beta1
metadata:
  name: pool
  uid: 86621408-e408-4a3f-84e0-3e209dd835ed
  resourceVersion: '3862423443601359284'
  creationTimestamp: '2026-12-29T21:51:56Z'
  generation: 1
spec:
  ipRanges:
  - start: 172.31.0.100
    end: 172.31.0.120
  nodeSelector: {}
status:
  usage:
    total: 21
    used: 1
---
kind: Gateway
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: node-1
  namespace: kube-system
  uid: b5bc6487-0545-43c4-a2e2-5beebd3b6eb1
  resourceVersion: '3862423443601359348'
  annotations:
    multicluster.antrea.io/elected: 'true'
    multicluster.antrea.io/gateway-report: '{"version":1,"tunnelType":"geneve","tunnelPort":6081,"mtu":1550,"encryption":"none","liveGateways":["node-1","node-2"],"peers":[{"clusterID":"cluster-2","gatewayIP":"172.22.0.1","reachable":true,"roundTripMilliseconds":10.07}],"time":"2026-12-29T21:51:59Z"}'
  creationTimestamp: '2026-12-29T21:51:44Z'
  generation: 1
gatewayIP: 172.31.0.1
internalIP: 172.31.0.1
serviceCIDR: 10.96.0.0/16
---
kind: Gateway
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: node-2
  namespace: kube-system
  uid: 2ea76250-0f6d-4f56-80f7-3ab9cd714712
  resourceVersion: '3862423443601359345'
  creationTimestamp: '2026-12-29T21:51:55Z'
  generation: 1
  annotations:
    multicluster.antrea.io/gateway-report: '{"version":1,"tunnelType":"geneve","tunnelPort":6081,"mtu":1550,"encryption":"none","liveGateways":["node-1","node-2"],"peers":[{"clusterID":"cluster-2","gatewayIP":"172.22.0.1","reachable":true,"roundTripMilliseconds":44.02}],"time":"2026-12-29T21:51:59Z"}'
gatewayIP: 172.31.0.2
internalIP: 172.31.0.2
serviceCIDR: 10.96.0.0/16
---
kind: IPPool
apiVersion: crd.antrea.io/v1beta1
metadata:
  name: databases
  uid: 7e608d2e-5b9c-4964-8d50-7cfe77cee11d
  resourceVersion: '3862423443601359314'
  creationTimestamp: '2026-12-29T21:51:56Z'
  generation: 1
spec:
  ipRanges:
  - start: 10.101.0.10
    end: 10.101.0.99
  subnetInfo:
    gateway: 10.101.0.1
    prefixLength: 24
status:
  ipAddresses:
  - ipAddress: 10.101.0.10
    phase: Reserved
    owner:
      statefulSet:
        namespace: default
        name: db
        index: 0
  - ipAddress: 10.101.0.11
    phase: Reserved
    owner:
      statefulSet:
        namespace: default
        name: db
        index: 1
  usage:
    total: 90
    used: 2
---
kind: IPPool
apiVersion: crd.antrea.io/v1beta1
metadata:
  name: storage
  uid: 38c2875a-063b-435f-b6b2-a71de2074a74
  resourceVersion: '3862423443601359336'
  creationTimestamp: '2026-12-29T21:51:56Z'
  generation: 1
spec:
  ipRanges:
  - start: 10.100.0.10
    end: 10.100.0.99
  subnetInfo:
    gateway: 10.100.0.1
    prefixLength: 24
    vlan: 100
status:
  ipAddresses:
  - ipAddress: 10.100.0.10
    phase: Allocated
    owner:
      pod:
        namespace: default
        name: server
        containerID: 5826e7ed3787d89d9f276240c649a633d3bb026c02cb8d0339f8cec7a9fa89e0
        ifName: eth1
        nodeName: node-1
  usage:
    total: 90
    used: 1
---
kind: LabelIdentity
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: 2320d8873687c53d
  uid: 9e72382e-5ac9-473d-a38b-5638cf6825c0
  resourceVersion: '3862423443601359310'
  creationTimestamp: '2026-12-29T21:51:56Z'
  generation: 1
spec:
  label: 'ns:kubernetes.io/metadata.name=default&pod:'
  id: 1
---
kind: LabelIdentity
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: cb65c7d9cba3a4e2
  uid: fcc40f49-7fcf-48d8-be6e-b4e872b72b57
  resourceVersion: '3862423443601359313'
  creationTimestamp: '2026-12-29T21:51:56Z'
  generation: 1
spec:
  label: ns:kubernetes.io/metadata.name=default&pod:app=db,statefulset.kubernetes.io/pod-name=db-0
  id: 2
---
kind: LabelIdentity
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: eb30fa9b0a67536f
  uid: 17ae5d5f-5163-4a74-9c66-31ee73559ca2
  resourceVersion: '3862423443601359317'
  creationTimestamp: '2026-12-29T21:51:57Z'
  generation: 1
spec:
  label: ns:kubernetes.io/metadata.name=default&pod:app=web
  id: 3
---
kind: MemberClusterAnnounce
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: member-announce-from-cluster-1
  namespace: antrea-multicluster
  uid: 4ec2eba4-ad5c-4332-82f3-0866f846bb22
  resourceVersion: '3862423443601359376'
  annotations:
    touch-ts: '2026-12-29T21:52:05Z'
  creationTimestamp: '2026-12-29T21:51:44Z'
  generation: 1
  finalizers:
  - memberclusterannounce.finalizer.antrea.io/cluster-1
clusterID: cluster-1
clusterSetID: lab
leaderClusterID: cluster-1
---
kind: MemberClusterAnnounce
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: member-announce-from-cluster-2
  namespace: antrea-multicluster
  uid: 0c4bddeb-d38d-49f9-bc9c-660a76a2687a
  resourceVersion: '3862423443601359382'
  annotations:
    touch-ts: '2026-12-29T21:52:06Z'
  creationTimestamp: '2026-12-29T21:51:45Z'
  generation: 1
  finalizers:
  - memberclusterannounce.finalizer.antrea.io/cluster-2
clusterID: cluster-2
clusterSetID: lab
leaderClusterID: cluster-1
---
kind: NetworkPolicy
apiVersion: crd.antrea.io/v1beta1
metadata:
  name: outside
  namespace: default
  uid: 6f5e579a-f57a-4694-81b8-ee6cb00204eb
  resourceVersion: '3862423443601359340'
  creationTimestamp: '2026-12-29T21:51:56Z'
  generation: 1
spec:
  priority: 1
  appliedTo:
  - podSelector: {}
  egress:
  - name: all
    action: Allow
  tier: application
status:
  phase: Realized
  observedGeneration: 1
  currentNodesRealized: 2
  desiredNodesRealized: 2
  conditions:
  - type: Realizable
    status: 'True'
    lastTransitionTime: '2026-12-29T21:51:56Z'
---
kind: ResourceExport
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: cluster-1-2320d8873687c53d
  namespace: antrea-multicluster
  uid: 6040cf7f-1172-4041-9c9c-65f6e5c046ed
  resourceVersion: '3862423443601359295'
  labels:
    sourceClusterID: cluster-1
    sourceKind: LabelIdentity
  creationTimestamp: '2026-12-29T21:51:56Z'
  generation: 1
spec:
  clusterID: cluster-1
  kind: LabelIdentity
  labelIdentity:
    normalizedLabel: 'ns:kubernetes.io/metadata.name=default&pod:'
---
kind: ResourceExport
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: cluster-1-cb65c7d9cba3a4e2
  namespace: antrea-multicluster
  uid: 76e24ed2-b194-4447-87e9-5bc00414d6bb
  resourceVersion: '3862423443601359311'
  labels:
    sourceClusterID: cluster-1
    sourceKind: LabelIdentity
  creationTimestamp: '2026-12-29T21:51:56Z'
  generation: 1
spec:
  clusterID: cluster-1
  kind: LabelIdentity
  labelIdentity:
    normalizedLabel: ns:kubernetes.io/metadata.name=default&pod:app=db,statefulset.kubernetes.io/pod-name=db-0
---
kind: ResourceExport
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: cluster-1-clusterinfo
  namespace: antrea-multicluster
  uid: c0e52dea-52f5-4059-a691-64b21abe6611
  resourceVersion: '3862423443601359274'
  labels:
    sourceClusterID: cluster-1
    sourceKind: ClusterInfo
  annotations:
    multicluster.antrea.io/cluster-details: '{"version":1,"tunnelType":"geneve","tunnelPort":6081,"mtu":1550,"encryption":"none","podCIDRs":["10.10.0.0/16"],"gateways":[{"name":"node-1","gatewayIP":"172.31.0.1","publicKey":""},{"name":"node-2","gatewayIP":"172.31.0.2","publicKey":""}]}'
  finalizers:
  - resourceexport.antrea.io/finalizer
  creationTimestamp: '2026-12-29T21:51:45Z'
  generation: 2
spec:
  clusterID: cluster-1
  kind: ClusterInfo
  name: cluster-1
  namespace: kube-system
  clusterInfo:
    clusterID: cluster-1
    serviceCIDR: 10.96.0.0/16
    gatewayInfos:
    - gatewayIP: 172.31.0.1
    - gatewayIP: 172.31.0.2
    podCIDRs:
    - 10.10.0.0/16
---
kind: ResourceExport
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: cluster-2-clusterinfo
  namespace: antrea-multicluster
  uid: f9b1c81e-0230-4937-9c47-320661c010c8
  resourceVersion: '3862423443601359228'
  labels:
    sourceClusterID: cluster-2
    sourceKind: ClusterInfo
  annotations:
    multicluster.antrea.io/cluster-details: '{"version":1,"tunnelType":"geneve","tunnelPort":6081,"mtu":1550,"encryption":"none","podCIDRs":["10.11.0.0/16"],"gateways":[{"name":"node-1","gatewayIP":"172.22.0.1","publicKey":""}]}'
  finalizers:
  - resourceexport.antrea.io/finalizer
  creationTimestamp: '2026-12-29T21:51:45Z'
  generation: 1
spec:
  clusterID: cluster-2
  kind: ClusterInfo
  name: cluster-2
  namespace: kube-system
  clusterInfo:
    clusterID: cluster-2
    serviceCIDR: 10.97.0.0/16
    gatewayInfos:
    - gatewayIP: 172.22.0.1
    podCIDRs:
    - 10.11.0.0/16
---
kind: ResourceExport
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: cluster-2-default-web-endpoints
  namespace: antrea-multicluster
  uid: ca436a66-348e-4b99-861a-bf7372ea4a7a
  resourceVersion: '3862423443601359337'
  labels:
    sourceClusterID: cluster-2
    sourceKind: Endpoints
    sourceName: web
    sourceNamespace: default
  finalizers:
  - resourceexport.antrea.io/finalizer
  creationTimestamp: '2026-12-29T21:51:57Z'
  generation: 2
  annotations:
    multicluster.antrea.io/pod-endpoints: '[{"addresses":[{"ip":"10.11.1.2"}],"ports":[{"name":"http","port":80,"protocol":"TCP"}]}]'
spec:
  clusterID: cluster-2
  kind: Endpoints
  namespace: default
  name: web
  endpoints:
    subsets:
    - addresses:
      - ip: 10.97.0.4
      ports:
      - port: 80
        name: http
        protocol: TCP
status:
  conditions:
  - type: Succeeded
    status: 'True'
    lastTransitionTime: '2026-12-29T21:51:58Z'
---
kind: ResourceExport
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: cluster-2-default-web-service
  namespace: antrea-multicluster
  uid: ece0ee13-3d3a-42ee-a318-009f2307a208
  resourceVersion: '3862423443601359332'
  labels:
    sourceClusterID: cluster-2
    sourceKind: Service
    sourceName: web
    sourceNamespace: default
  finalizers:
  - resourceexport.antrea.io/finalizer
  creationTimestamp: '2026-12-29T21:51:57Z'
  generation: 1
spec:
  clusterID: cluster-2
  kind: Service
  namespace: default
  name: web
  service:
    serviceSpec:
      ports:
      - name: http
        port: 80
        protocol: TCP
        targetPort: 80
status:
  conditions:
  - type: Succeeded
    status: 'True'
    lastTransitionTime: '2026-12-29T21:51:58Z'
---
kind: ResourceExport
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: cluster-2-eb30fa9b0a67536f
  namespace: antrea-multicluster
  uid: b2f7a4ed-92ef-40d9-b84c-e965dd11e279
  resourceVersion: '3862423443601359315'
  labels:
    sourceClusterID: cluster-2
    sourceKind: LabelIdentity
  creationTimestamp: '2026-12-29T21:51:56Z'
  generation: 1
spec:
  clusterID: cluster-2
  kind: LabelIdentity
  labelIdentity:
    normalizedLabel: ns:kubernetes.io/metadata.name=default&pod:app=web
---
kind: ResourceImport
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: 2320d8873687c53d
  namespace: antrea-multicluster
  uid: e30eb02f-11d7-4436-bda7-1ed1901ac220
  resourceVersion: '3862423443601359308'
  creationTimestamp: '2026-12-29T21:51:56Z'
  generation: 1
spec:
  kind: LabelIdentity
  labelIdentity:
    label: 'ns:kubernetes.io/metadata.name=default&pod:'
    id: 1
---
kind: ResourceImport
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: cb65c7d9cba3a4e2
  namespace: antrea-multicluster
  uid: d1127baa-1931-406b-afd8-3ee1d8e2d941
  resourceVersion: '3862423443601359312'
  creationTimestamp: '2026-12-29T21:51:56Z'
  generation: 1
spec:
  kind: LabelIdentity
  labelIdentity:
    label: ns:kubernetes.io/metadata.name=default&pod:app=db,statefulset.kubernetes.io/pod-name=db-0
    id: 2
---
kind: ResourceImport
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: cluster-1-clusterinfo
  namespace: antrea-multicluster
  uid: ae48bdfd-8218-4392-9336-dff7894da7fa
  resourceVersion: '3862423443601359275'
  creationTimestamp: '2026-12-29T21:51:45Z'
  generation: 2
spec:
  kind: ClusterInfo
  name: cluster-1-clusterinfo
  namespace: antrea-multicluster
  clusterinfo:
    clusterID: cluster-1
    serviceCIDR: 10.96.0.0/16
    gatewayInfos:
    - gatewayIP: 172.31.0.1
    - gatewayIP: 172.31.0.2
    podCIDRs:
    - 10.10.0.0/16
---
kind: ResourceImport
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: cluster-2-clusterinfo
  namespace: antrea-multicluster
  uid: 5f4c3289-6e97-4851-951c-50d6eb5a6cc5
  resourceVersion: '3862423443601359225'
  creationTimestamp: '2026-12-29T21:51:45Z'
  generation: 1
spec:
  kind: ClusterInfo
  name: cluster-2-clusterinfo
  namespace: antrea-multicluster
  clusterinfo:
    clusterID: cluster-2
    serviceCIDR: 10.97.0.0/16
    gatewayInfos:
    - gatewayIP: 172.22.0.1
    podCIDRs:
    - 10.11.0.0/16
---
kind: ResourceImport
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: default-web-endpoints
  namespace: antrea-multicluster
  uid: 6ad02b60-c201-439a-af76-0878439c8ee0
  resourceVersion: '3862423443601359342'
  creationTimestamp: '2026-12-29T21:51:58Z'
  generation: 2
spec:
  name: web
  namespace: default
  kind: Endpoints
  endpoints:
    subsets:
    - addresses:
      - ip: 10.97.0.4
      ports:
      - port: 80
        name: http
        protocol: TCP
status:
  clusterStatuses:
  - clusterID: cluster-2
    conditions:
    - type: Succeeded
      status: 'True'
      message: update is successful
      lastTransitionTime: '2026-12-29T21:51:58Z'
---
kind: ResourceImport
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: default-web-service
  namespace: antrea-multicluster
  uid: db0fe23b-b20a-4422-9436-f851d4f72550
  resourceVersion: '3862423443601359326'
  creationTimestamp: '2026-12-29T21:51:58Z'
  generation: 1
spec:
  name: web
  namespace: default
  kind: ServiceImport
  serviceImport:
    metadata: {}
    spec:
      type: ClusterSetIP
      ports:
      - port: 80
        name: http
        protocol: TCP
    status: {}
---
kind: ResourceImport
apiVersion: multicluster.crd.antrea.io/v1alpha1
metadata:
  name: eb30fa9b0a67536f
  namespace: antrea-multicluster
  uid: 4a6b4d4c-d5fc-4280-a203-d29a9382d489
  resourceVersion: '3862423443601359316'
  creationTimestamp: '2026-12-29T21:51:57Z'
  generation: 1
spec:
  kind: LabelIdentity
  labelIdentity:
    label: ns:kubernetes.io/metadata.name=default&pod:app=web
    id: 3
---
kind: ServiceImport
apiVersion: multicluster.x-k8s.io/v1beta1
metadata:
  name: web
  namespace: default
  uid: 2b9450d5-b3b9-4afd-9d86-98c2113dc27c
  resourceVersion: '3862423443601359333'
  annotations:
    multicluster.antrea.io/imported-service: 'true'
  creationTimestamp: '2026-12-29T21:51:58Z'
  generation: 1
spec:
  type: ClusterSetIP
  ports:
  - port: 80
    name: http
    protocol: TCP
  sessionAffinity: None
  internalTrafficPolicy: Cluster
  ipFamilies:
  - IPv4
  ips:
  - 10.96.0.5
status:
  clusters:
  - cluster: cluster-2
  endpointSliceObjects: Present
  conditions:
  - type: Ready
    status: 'True'
    reason: Ready
    message: The Service is imported.
    lastTransitionTime: '2026-12-29T21:51:58Z'
---
kind: ServiceExport
apiVersion: multicluster.x-k8s.io/v1beta1
metadata:
  name: web
  namespace: default
  uid: 5582aa18-4a79-4241-8803-079160402b26
  resourceVersion: '3862423443601359209'
  creationTimestamp: '2026-12-29T21:51:56Z'
  generation: 1
status:
  conditions:
  - type: Valid
    status: 'True'
    reason: Valid
    message: The Service can be exported.
    observedGeneration: 1
    lastTransitionTime: '2026-12-29T21:51:57Z'
  - type: Ready
    status: 'True'
    reason: Exported
    message: The Service is exported.
    observedGeneration: 1
    lastTransitionTime: '2026-12-29T21:51:58Z'
  - type: Conflict
    status: 'False'
    reason: NoConflicts
    message: All exports of the Service agree.
    observedGeneration: 1
    lastTransitionTime: '2026-12-29T21:51:57Z'

apiVersion: crd.antrea.io/v1beta1
kind: ExternalIPPool
metadata:
  creationTimestamp: '2027-01-03T15:01:31Z'
  generation: 1
  name: zones-a
  resourceVersion: '3863298347834016040'
  uid: e04dcd4a-9314-4fa7-95eb-b62f1639dac5
spec:
  ipRanges:
  - end: 172.31.0.160
    start: 172.31.0.160
  nodeSelector:
    matchExpressions:
    - key: kubernetes.io/hostname
      operator: In
      values:
      - node-1
status:
  usage:
    total: 1
    used: 1
---
apiVersion: crd.antrea.io/v1beta1
kind: ExternalIPPool
metadata:
  creationTimestamp: '2027-01-03T15:01:31Z'
  generation: 1
  name: zones-b
  resourceVersion: '3863298347834016039'
  uid: 974ea9ae-c490-4c1e-93f5-37e80ae264a4
spec:
  ipRanges:
  - end: 172.31.0.170
    start: 172.31.0.170
  nodeSelector:
    matchExpressions:
    - key: kubernetes.io/hostname
      operator: In
      values:
      - node-2
status:
  usage:
    total: 1
    used: 1
---
apiVersion: crd.antrea.io/v1beta1
kind: Egress
metadata:
  creationTimestamp: '2027-01-03T15:01:31Z'
  generation: 1
  name: zones
  resourceVersion: '3863298347834016042'
  uid: fed5d5a3-7cb3-403a-abd6-a9e2bbe42626
spec:
  appliedTo:
    podSelector:
      matchLabels:
        app: zones
  destinations:
  - cidr: 172.31.0.0/24
    except:
    - 172.31.0.8/29
  egressIPs:
  - 172.31.0.160
  - 172.31.0.170
  externalIPPools:
  - zones-a
  - zones-b
  strictEnforcement: true
status:
  allocatedIPs:
  - 172.31.0.160
  - 172.31.0.170
  assignments:
  - egressIP: 172.31.0.160
    egressNode: node-1
  - egressIP: 172.31.0.170
    egressNode: node-2
  conditions:
  - lastTransitionTime: '2027-01-03T15:01:31Z'
    message: 2 of 2 Egress IPs are assigned to Nodes
    reason: Assigned
    status: 'True'
    type: IPAssigned
  - lastTransitionTime: '2027-01-03T15:01:31Z'
    message: EgressIP is successfully allocated
    reason: Allocated
    status: 'True'
    type: IPAllocated
  egressIP: 172.31.0.160
  egressNode: node-1
---
agentConditions:
- lastHeartbeatTime: '2027-01-03T15:02:32Z'
  status: 'True'
  type: AgentHealthy
- lastHeartbeatTime: '2027-01-03T15:02:32Z'
  status: 'True'
  type: ControllerConnectionUp
- lastHeartbeatTime: '2027-01-03T15:02:32Z'
  status: 'True'
  type: OVSDBConnectionUp
- lastHeartbeatTime: '2027-01-03T15:02:32Z'
  status: 'True'
  type: OpenflowConnectionUp
apiCABundle: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1JSUJ5akNDQVcrZ0F3SUJBZ0lVUUlGT21rNW1NQTYyZWtFY09XeDd0RGgvQmZzd0NnWUlLb1pJemowRUF3SXcKSWpFZ01CNEdBMVVFQXd3WGJHOWpZV3hvYjNOMExXTmhRREUzT1RnNU9EZzBPRFV3SGhjTk1qY3dNVEF6TVRRdwpNVEkxV2hjTk1qZ3dNVEF6TVRRd01USTFXakFmTVIwd0d3WURWUVFEREJSc2IyTmhiR2h2YzNSQU1UYzVPRGs0Ck9EUTROVEJaTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSEEwSUFCRTMzeCtMQzJ2ODBCc2NmNnpKQmhoUFIKcjRPQUs2dmJmVUNFM1QrSFlJRlp5aU5qbWhOcnpKWEVIb25DakRyUVFTWFhCaWZLSVFEV0toR2YxYWlBOE1lagpnWVV3Z1lJd0RBWURWUjBUQVFIL0JBSXdBREFPQmdOVkhROEJBZjhFQkFNQ0I0QXdFd1lEVlIwbEJBd3dDZ1lJCkt3WUJCUVVIQXdFd0h3WURWUjBqQkJnd0ZvQVVjb3g4V3AxWUlTYnhxS3daaDh3aHRqTm4rS2t3TEFZRFZSMFIKQkNVd0k0SUpiRzlqWVd4b2IzTjBod1IvQUFBQmh4QUFBQUFBQUFBQUFBQUFBQUFBQUFBQk1Bb0dDQ3FHU000OQpCQU1DQTBrQU1FWUNJUUNWVjJqQy9mN044MGZIaW90UTNvSSsrUC9hN3ZNNlNLMjROZVFUcEJUbnlRSWhBTE5aCnZZOUw1eGEwMllaVnROb05qajZFL09ZUk8yYlYvcnRwL042ODlEazcKLS0tLS1FTkQgQ0VSVElGSUNBVEUtLS0tLQotLS0tLUJFR0lOIENFUlRJRklDQVRFLS0tLS0KTUlJQmlEQ0NBUzZnQXdJQkFnSVVOK0IvamE5T1NJcXRvYUM0VnpkZUdTbktQbDB3Q2dZSUtvWkl6ajBFQXdJdwpJakVnTUI0R0ExVUVBd3dYYkc5allXeG9iM04wTFdOaFFERTNPVGc1T0RnME9EVXdIaGNOTWpjd01UQXpNVFF3Ck1USTFXaGNOTWpnd01UQXpNVFF3TVRJMVdqQWlNU0F3SGdZRFZRUUREQmRzYjJOaGJHaHZjM1F0WTJGQU1UYzUKT0RrNE9EUTROVEJaTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSEEwSUFCUGJ4VU9BU3lNdTlaVjhVRGhMdQpaQ08wOUV3bGJvUTR2bmxUanQ5TUVQUXJGTEdHSS83VUt4TTIvbTN2SjNNWm96QTdGNG1OaGVzWlZ2UFJla1dDCkgwdWpRakJBTUE4R0ExVWRFd0VCL3dRRk1BTUJBZjh3RGdZRFZSMFBBUUgvQkFRREFnR0dNQjBHQTFVZERnUVcKQkJSeWpIeGFuVmdoSnZHb3JCbUh6Q0cyTTJmNHFUQUtCZ2dxaGtqT1BRUURBZ05JQURCRkFpQWYyRUFmUEs1RwpnSFMrOWdRMzVLWHN2N1BtclpoUEJ4dnZiL0dsL0NZTTV3SWhBTjA3YkxQdEpJQldMdlV6L0taNjZpMTY2emhhCndhTm5oUFdWNzMwTWJhTmkKLS0tLS1FTkQgQ0VSVElGSUNBVEUtLS0tLQo=
apiPort: 10350
apiVersion: crd.antrea.io/v1beta1
kind: AntreaAgentInfo
localPodNum: 2
metadata:
  annotations:
    node.antrea.io/packet-path: '{"trafficMode":"encap","userspaceDatapath":true,"proxy":true,"proxyAll":false,"proxyLoadBalancerIPs":true,"skipServices":[],"serviceProxyName":"","nodePortAddresses":[],"dsr":false,"dsrByDefault":false,"nodeHints":true,"nodePolicies":false,"exemptPorts":["10349/TCP","10350/TCP","10351/TCP","6081/UDP","10351/UDP"],"filtersMasqueraded":true,"multicast":false,"guardedTunnelPort":"6081/UDP","hostAddresses":["169.254.0.245","169.254.0.246","172.30.1.1","172.31.0.1"]}'
    node.antrea.io/path-mtu: '{"agentVersion":"v2.7.0+antrea-py.0.2.0","podMTU":1550,"paths":[{"node":"node-2","ipVersion":4,"mtu":1550}],"oversizedPods":[]}'
    node.antrea.io/source-nat: '{"masquerade":true,"egress":true,"exceptCIDRs":[]}'
  creationTimestamp: '2027-01-03T15:01:25Z'
  generation: 5
  name: node-1
  resourceVersion: '3863298347834016077'
  uid: 6f75ab83-8c42-452c-bc85-16da1df5fc31
networkInfo:
  podMTU: 1550
  transportInterface: br-phy
  transportInterfaceIPs:
  - 172.31.0.1/16
  transportInterfaceMTU: 1600
networkPolicyControllerInfo:
  appliedToGroupNum: 1
  networkPolicyNum: 2
nodePortLocalPortRange: 61000-62000
nodeRef:
  kind: Node
  name: node-1
nodeSubnets:
- 10.10.1.0/24
ovsInfo:
  bridgeName: br-int
  flowTable:
    ARPResponder: 3
    ARPSpoofGuard: 4
    AntreaPolicyEgressRule: 9
    AntreaPolicyIngressRule: 10
    Classifier: 6
    ConntrackCommit: 8
    ConntrackState: 13
    ConntrackZone: 3
    EgressDefaultRule: 2
    EgressMark: 20
    EgressMetric: 3
    EgressRule: 8
    EndpointDNAT: 10
    IngressDefaultRule: 1
    IngressMetric: 1
    IngressRule: 1
    IngressSecurityClassifier: 8
    L2ForwardingCalc: 6
    L3DecTTL: 3
    L3Forwarding: 13
    Output: 16
    PipelineRootClassifier: 4
    PreRoutingClassifier: 2
    SNAT: 6
    SNATMark: 4
    ServiceLB: 9
    SessionAffinity: 1
    SpoofGuard: 4
    UnSNAT: 3
  version: 3.1.0
podRef:
  kind: Pod
  name: antrea-agent-node-1
  namespace: kube-system
version: v2.7.0+antrea-py.0.2.0

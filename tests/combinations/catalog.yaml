# What can be combined. After an edit, run `make generate` to update docs/concepts/combinations.md.

# Each feature has a packet check of the same name in checks.py.
#   settings  its part of antrea-agent.conf
#   objects   applied once for each IP version; scene.py defines the variables and the Pods
#   optIn     it changes the kind of lab, so it runs only where a configuration names it
features:
  policies:
    title: Network policies
    page: ../tasks/policies.md
    gates: [AntreaPolicy]
    objects: |
      apiVersion: networking.k8s.io/v1
      kind: NetworkPolicy
      metadata: {name: servers}
      spec:
        podSelector: {matchLabels: {role: server}}
        ingress: [{ports: [{port: 80, endPort: 83}, {protocol: UDP}]}]
      ---
      apiVersion: crd.antrea.io/v1beta1
      kind: NetworkPolicy
      metadata: {name: reject}
      spec:
        priority: 1
        appliedTo: [{podSelector: {matchLabels: {role: server}}}]
        ingress: [{action: Reject, ports: [{protocol: TCP, port: 82}]}]
  domain_names:
    title: Domain name rules
    page: ../tasks/policies.md
    objects: |
      apiVersion: crd.antrea.io/v1beta1
      kind: NetworkPolicy
      metadata: {name: names}
      spec:
        priority: 2
        appliedTo: [{podSelector: {matchLabels: {role: client}}}]
        egress: [{action: Reject, to: [{fqdn: "*.test"}], ports: [{protocol: TCP, port: 90}]}]
  layer7:
    title: Layer 7 rules
    page: ../tasks/layer7.md
    gates: [L7NetworkPolicy]
    objects: |
      apiVersion: crd.antrea.io/v1beta1
      kind: NetworkPolicy
      metadata: {name: http}
      spec:
        priority: 3
        appliedTo: [{podSelector: {matchLabels: {role: server}}}]
        ingress: [{action: Allow, ports: [{protocol: TCP, port: 80}], l7Protocols: [{http: {path: /public}}]}]
  node_policies:
    title: Policies for Nodes
    page: ../tasks/node-policies.md
    gates: [NodeNetworkPolicy]
    objects: |
      apiVersion: crd.antrea.io/v1beta1
      kind: ClusterNetworkPolicy
      metadata: {name: nodes}
      spec:
        priority: 4
        appliedTo: [{nodeSelector: {}}]
        ingress: [{action: Drop, ports: [{protocol: TCP, port: 80, endPort: 90}]}]
  services:
    title: ClusterIP Services
    page: ../tasks/services.md
    gates: [AntreaProxy]
    objects: |
      apiVersion: v1
      kind: Service
      metadata: {name: web-$version}
      spec: {$service}
  proxy_all:
    title: NodePorts with `proxyAll`
    page: ../tasks/services.md
    settings: {antreaProxy: {proxyAll: true}}
    objects: |
      apiVersion: v1
      kind: Service
      metadata: {name: node-port-$version}
      spec: {$service, type: NodePort}
  direct_return:
    title: Direct server return
    page: ../tasks/services.md
    gates: [LoadBalancerModeDSR]
    settings: {antreaProxy: {defaultLoadBalancerMode: dsr}}
    ipv4Only: true
    objects: |
      apiVersion: v1
      kind: Service
      metadata: {name: direct}
      spec: {$service, externalIPs: [198.19.0.1]}
  load_balancer_ips:
    title: LoadBalancer addresses
    page: ../tasks/egress.md#loadbalancer-service-addresses
    gates: [ServiceExternalIP]
    objects: |
      apiVersion: crd.antrea.io/v1beta1
      kind: ExternalIPPool
      metadata: {name: services-$version}
      spec:
        ipRanges: [{start: "$load_balancer_ip", end: "$load_balancer_ip"}]
        nodeSelector: {matchLabels: {kubernetes.io/hostname: node-1}}
      ---
      apiVersion: v1
      kind: Service
      metadata:
        name: balanced-$version
        annotations: {service.antrea.io/external-ip-pool: services-$version}
      spec: {$service, type: LoadBalancer}
  node_port_local:
    title: NodePortLocal
    page: ../tasks/nodeportlocal.md
    gates: [NodePortLocal]
    settings: {nodePortLocal: {enable: true}}
    objects: |
      apiVersion: v1
      kind: Service
      metadata: {name: local-$version, annotations: {nodeportlocal.antrea.io/enabled: "true"}}
      spec: {$service}
  egress:
    title: Egress
    page: ../tasks/egress.md
    gates: [Egress]
    objects: |
      apiVersion: crd.antrea.io/v1beta1
      kind: ExternalIPPool
      metadata: {name: egress-$version}
      spec:
        ipRanges: [{start: "$egress_ip", end: "$egress_ip"}]
        nodeSelector: {matchLabels: {kubernetes.io/hostname: node-2}}
      ---
      apiVersion: crd.antrea.io/v1beta1
      kind: Egress
      metadata: {name: egress-$version}
      spec:
        appliedTo: {podSelector: {matchLabels: {egress: "$version"}}}
        externalIPPool: egress-$version
  bgp:
    title: BGP
    page: ../tasks/bgp.md
    gates: [BGPPolicy]
    objects: |
      apiVersion: crd.antrea.io/v1alpha1
      kind: BGPPolicy
      metadata: {name: rack}
      spec:
        nodeSelector: {matchLabels: {kubernetes.io/hostname: node-1}}
        localASN: 64512
        advertisements: {service: {ipTypes: [ExternalIP]}}
        bgpPeers: $bgp_peers
      ---
      apiVersion: v1
      kind: Service
      metadata: {name: advertised-$version}
      spec: {$service, externalIPs: ["$advertised_ip"]}
  multicast:
    title: Multicast
    page: ../tasks/multicast.md
    gates: [Multicast]
    settings: {multicast: {enable: true}}
    ipv4Only: true
  mirroring:
    title: Traffic mirroring
    page: ../tasks/traffic-control.md
    gates: [TrafficControl]
    objects: |
      apiVersion: crd.antrea.io/v1alpha2
      kind: TrafficControl
      metadata: {name: mirror}
      spec:
        appliedTo: {podSelector: {}}
        direction: Both
        action: Mirror
        targetPort: {ovsInternal: {name: mirror0}}
  secondary_networks:
    title: Secondary networks
    page: ../tasks/secondary-networks.md
    gates: [SecondaryNetwork, AntreaIPAM, AntreaNodeConfig]
    podAnnotations: {k8s.v1.cni.cncf.io/networks: $networks}
    objects: |
      apiVersion: crd.antrea.io/v1alpha1
      kind: AntreaNodeConfig
      metadata: {name: all}
      spec:
        nodeSelector: {}
        secondaryNetwork: {ovsBridges: [{bridgeName: br-secondary, physicalInterfaces: [{name: trunk0}]}]}
      ---
      apiVersion: crd.antrea.io/v1beta1
      kind: IPPool
      metadata: {name: vlan-$version}
      spec:
        ipRanges: [{start: "${vlan_prefix}10", end: "${vlan_prefix}40"}]
        subnetInfo: {gateway: "${vlan_prefix}1", prefixLength: $prefix_length, vlan: 100}
      ---
      apiVersion: k8s.cni.cncf.io/v1
      kind: NetworkAttachmentDefinition
      metadata: {name: vlan-$version}
      spec:
        config: '{"type": "antrea", "networkType": "vlan", "ipam": {"type": "antrea", "ippools": ["vlan-$version"]}}'
  traceflow:
    title: Traceflow
    page: ../tasks/traceflow.md
    gates: [Traceflow]
  packet_capture:
    title: Packet capture
    page: ../tasks/packetcapture.md
    gates: [PacketCapture]
  flow_export:
    title: Flow export
    page: ../tasks/flow-export.md
    gates: [FlowExporter]
    settings:
      flowExporter: {enable: true, flowCollectorAddr: "172.30.0.1:4739:tcp", flowPollInterval: 1s, activeFlowExportTimeout: 1s}
  http_export:
    title: HTTP flow export
    page: ../tasks/flow-export.md#export-http-requests-l7flowexporter
    gates: [L7FlowExporter]
    podAnnotations: {visibility.antrea.io/l7-export: both}
  node_latency:
    title: Node latency
    page: ../tasks/node-latency.md
    gates: [NodeLatencyMonitor]
    objects: |
      apiVersion: crd.antrea.io/v1alpha1
      kind: NodeLatencyMonitor
      metadata: {name: default}
      spec: {pingIntervalSeconds: 2}
  bridging:
    title: Bridging mode
    page: ../tasks/ip-pools.md
    gates: [AntreaIPAM]
    settings: {enableBridgingMode: true, trafficEncapMode: noEncap, noSNAT: true}
    optIn: true
    ipv4Only: true
    podAnnotations: {ipam.antrea.io/ippools: physical}
    objects: |
      apiVersion: crd.antrea.io/v1beta1
      kind: IPPool
      metadata: {name: physical}
      spec:
        ipRanges: [{start: $pool_prefix.10, end: $pool_prefix.40}]
        subnetInfo: {gateway: $pool_gateway, prefixLength: $pool_length}
  multicluster:
    title: Multi-cluster
    page: ../tasks/multicluster.md
    gates: [Multicluster]
    settings: {multicluster: {enableGateway: true, enableStretchedNetworkPolicy: true}}
    optIn: true
    ipv4Only: true
    objects: |
      apiVersion: multicluster.x-k8s.io/v1alpha1
      kind: ServiceExport
      metadata: {name: web-4}
      ---
      apiVersion: crd.antrea.io/v1beta1
      kind: NetworkPolicy
      metadata: {name: stretched}
      spec:
        priority: 5
        appliedTo: [{podSelector: {matchLabels: {role: server}}}]
        ingress:
          - action: Reject
            from: [{podSelector: {matchLabels: {app: remote}}, scope: ClusterSet}]
            ports: [{protocol: TCP, port: 83}]
  ipsec:
    title: IPsec
    page: ../tasks/encryption.md
    settings: {trafficEncryptionMode: ipsec}
    optIn: true
  wireguard:
    title: WireGuard
    page: ../tasks/encryption.md
    settings: {trafficEncryptionMode: wireGuard}
    optIn: true

# The gates that no feature above has, by the reason.
otherGates:
  They choose or remove a Service's endpoints, and leave the path of its packets alone:
    [EndpointSlice, TopologyAwareHints, ServiceTrafficDistribution, PreferSameTrafficDistribution, CleanupStaleUDPSvcConntrack]
  The controller turns their policies into the same rules as Antrea's: [AdminNetworkPolicy, ClusterNetworkPolicy]
  They are options of a feature in the table: [EgressTrafficShaping, EgressSeparateSubnet, IPsecCertAuth]
  They handle no packets: [NetworkPolicyStats, NodeIPAM, SupportBundleCollection, NFTablesHostNetworkMode]
  It runs on machines without Pods: [ExternalNode]

# `by` is one of the kinds in catalog.py. `message` is a part of what the user reads.
refusals:
  - {feature: direct_return, others: [noEncap, hybrid, networkPolicyOnly, bridging], by: validation, message: it needs trafficEncapMode encap}
  - {feature: direct_return, others: [ipv6], by: warning, message: direct server return supports only IPv4}
  - {feature: egress, others: [networkPolicyOnly, bridging], by: condition, message: an Egress has no effect with}
  - {feature: multicast, others: [networkPolicyOnly], by: validation, message: the primary CNI plugin routes packets}
  - {feature: multicast, others: [ipv6], by: start, message: Multicast needs IPv4}
  - {feature: bridging, others: [encap, hybrid, networkPolicyOnly], by: validation, message: Bridging mode requires 'noEncap'}
  - {feature: bridging, others: [ipv6], by: event, message: bridging mode supports only IPv4}
  - {feature: multicluster, others: [ipsec, wireguard], by: validation, message: it requires trafficEncryptionMode none within the cluster}
  - {feature: multicluster, others: [ipv6], by: start, message: multicluster.enableGateway requires IPv4}
  - {feature: ipsec, others: [noEncap, hybrid, networkPolicyOnly, bridging], by: validation, message: no tunnel could be encrypted}
  - {feature: wireguard, others: [noEncap, hybrid, networkPolicyOnly, bridging], by: validation, message: no tunnel could be encrypted}

# A traffic mode, an IP family and opt-in features. A lab also runs every other feature that these do not refuse.
configurations:
  - [encap, dual, [multicluster]]
  - [encap, ipv4, [ipsec]]
  - [encap, ipv6, [ipsec]]
  - [encap, dual, [ipsec]]
  - [encap, ipv4, [wireguard]]
  - [encap, ipv6, [wireguard]]
  - [encap, dual, [wireguard]]
  - [noEncap, ipv4, [bridging, multicluster]]
  - [noEncap, ipv6]
  - [noEncap, dual]  # pool Pods have no IPv6 address, so the next one does not replace this
  - [noEncap, dual, [bridging]]
  - [hybrid, ipv4, [multicluster]]
  - [hybrid, ipv6]
  - [hybrid, dual]
  - [networkPolicyOnly, ipv4, [multicluster]]
  - [networkPolicyOnly, ipv6]
  - [networkPolicyOnly, dual]

# Facts about a default installation of Antrea v2.7.0, for upstream_objects.py.

# The values in the ConfigMap antrea-config. Empty and zero values are part of the test.
agent:
  antreaProxy:
    defaultLoadBalancerMode: nat
    disableServiceHealthCheckServer: false
    enable: true
    nodePortAddresses:
    proxyAll: false
    proxyLoadBalancerIPs: true
    serviceHealthCheckServerBindAddress: ""
    serviceProxyName: ""
    skipServices:
  apiPort: 10350
  auditLogging: {compress: true, maxAge: 28, maxBackups: 3, maxSize: 500}
  clusterPort: 10351
  defaultMTU: 0
  disableTXChecksumOffload: false
  dnsServerOverride: ""
  egress: {exceptCIDRs: null, maxEgressIPsPerNode: 255, snatFullyRandomPorts: null, uniqueMACForSubInterfaces: true}
  enableBridgingMode: false
  enablePrometheusMetrics: true
  featureGates:
  flowExporter:
    activeFlowExportTimeout: 5s
    enable: false
    flowCollectorAddr: flow-aggregator/flow-aggregator:14739:grpc
    flowPollInterval: 5s
    idleFlowExportTimeout: 15s
    protocolFilter:
  fqdnCacheMinTTL: 0
  hostGateway: antrea-gw0
  hostNetworkAcceleration: {enable: true}
  hostNetworkMode: iptables
  ipsec: {authenticationMode: psk}
  kubeAPIServerOverride: ""
  memberlist: {gossipVerifyIncoming: true, gossipVerifyOutgoing: true}
  multicast: {enable: false, igmpQueryInterval: 125s, igmpQueryVersions: [1, 2, 3], multicastInterfaces: null}
  multicluster:
    enableGateway: false
    enablePodToPodConnectivity: false
    enableStretchedNetworkPolicy: false
    namespace: ""
    trafficEncryptionMode: none
    wireGuard: {port: 51821}
  noSNAT: false
  nodePortLocal: {enable: false, portRange: 61000-62000}
  ovsBridge: br-int
  packetInRate: 5000
  podCIDRs: ""
  secondaryNetwork: {ovsBridges: null}
  serviceCIDR: ""
  serviceCIDRv6: ""
  snatFullyRandomPorts: false
  tlsCipherSuites: ""
  tlsMinVersion: ""
  trafficEncapMode: encap
  trafficEncryptionMode: none
  transportInterface: ""
  transportInterfaceCIDRs:
  tunnelCsum: false
  tunnelPort: 0
  tunnelType: geneve
  wireGuard: {port: 51820}
controller:
  apiPort: 10349
  clientCAFile: ""
  enablePrometheusMetrics: true
  featureGates:
  ipsecCSRSigner: {autoApprove: true, selfSignedCA: true}
  kubeAPIServerOverride: ""
  multicluster: {enableStretchedNetworkPolicy: false}
  nodeIPAM:
    clusterCIDRs:
    enableNodeIPAM: false
    nodeCIDRMaskSizeIPv4: 24
    nodeCIDRMaskSizeIPv6: 64
    serviceCIDR: ""
    serviceCIDRv6: ""
  selfSignedCert: true
  tlsCipherSuites: ""
  tlsMinVersion: ""

# The permissions of each ClusterRole, as `VERBS: RESOURCES`. A resource is [GROUP:]RESOURCE[=NAME,...] or a path.
# The verb `read` stands for get, list and watch; `write` for create, update, patch and delete.
roles:
  antrea-agent:
    read: >-
      nodes pods endpoints services namespaces discovery:endpointslices
      configmaps=extension-apiserver-authentication,antrea-ca
      secrets=antrea-bgp-passwords,antrea-packetcapture-fileserver-auth,antrea-memberlist-keys
      controlplane:networkpolicies controlplane:appliedtogroups controlplane:addressgroups controlplane:egressgroups
      controlplane:supportbundlecollections crd:packetcaptures crd:egresses crd:bgppolicies crd:externalippools
      crd:ippools crd:trafficcontrols crd:nodelatencymonitors crd:flowexporterdestinations crd:antreanodeconfigs
      cni:network-attachment-definitions certificates:certificatesigningrequests
      multicluster:gateways multicluster:clusterinfoimports multicluster:labelidentities
    read write: crd:traceflows crd:traceflows/status
    get: crd:antreaagentinfos controlplane:networkpolicies/status
    create: >-
      stats:nodelatencystats controlplane:nodestatssummaries controlplane:networkpolicies/status
      controlplane:supportbundlecollections/status authentication:tokenreviews authorization:subjectaccessreviews
      certificates:certificatesigningrequests events:events
    update: >-
      pods/status crd:antreaagentinfos crd:packetcaptures/status crd:egresses/status crd:ippools/status events:events
    patch: nodes/status pods/status multicluster:gateways events:events
  antrea-controller:
    read: >-
      pods services namespaces configmaps nodes networking:networkpolicies apps:statefulsets
      secrets=antrea-controller-tls,antrea-ipsec-ca,antrea-memberlist-keys certificates:certificatesigningrequests
      crd:egresses crd:externalippools crd:ippools crd:externalnodes crd:supportbundlecollections
      multicluster:labelidentities
      policy:adminnetworkpolicies policy:baselineadminnetworkpolicies policy:clusternetworkpolicies
    read write: >-
      crd:clusternetworkpolicies crd:networkpolicies crd:tiers crd:traceflows crd:traceflows/status
      crd:externalentities crd:clustergroups crd:groups
    create: configmaps secrets authentication:tokenreviews authorization:subjectaccessreviews
    update: >-
      services/status configmaps=antrea-ca,antrea-ipsec-ca,antrea-cluster-identity
      secrets=antrea-controller-tls,antrea-ipsec-ca,antrea-memberlist-keys
      certificates:certificatesigningrequests/approval certificates:certificatesigningrequests/status
      crd:clusternetworkpolicies/status crd:networkpolicies/status crd:clustergroups/status crd:groups/status
      crd:egresses/status crd:supportbundlecollections/status
    update patch: crd:egresses crd:externalippools/status crd:ippools/status
    patch: nodes
    get list update: apiextensions:customresourcedefinitions
    list update: >-
      apiregistration:apiservices
      admissionregistration:mutatingwebhookconfigurations admissionregistration:validatingwebhookconfigurations
    approve sign: certificates:signers=antrea.io/antrea-agent-ipsec-tunnel
    get create update delete: crd:antreacontrollerinfos
    list create delete: crd:antreaagentinfos
  antctl:
    get list: >-
      nodes controlplane:networkpolicies controlplane:appliedtogroups controlplane:addressgroups
      stats:networkpolicystats stats:antreaclusternetworkpolicystats stats:antreanetworkpolicystats
      crd:antreacontrollerinfos crd:antreaagentinfos
    get: >-
      system:controllerinfos system:supportbundles system:supportbundles/download
      configmaps=antrea-config,antrea-ca,antrea-ipsec-ca,antrea-cluster-identity
      /agentinfo /addressgroups /appliedtogroups /loglevel /networkpolicies /ovsflows /ovstracing /podinterfaces
      /podmulticaststats /featuregates /serviceexternalip /memberlist /bgppolicy /bgppeers /bgproutes /fqdncache
      /metrics /debug/pprof /debug/pprof/*
    list: pods apps:daemonsets apps:deployments apps:replicasets
    create: controlplane:networkpolicyevaluation system:supportbundles
  antrea-cluster-identity-reader: {get: configmaps=antrea-cluster-identity}
  aggregate-antrea-policies-edit: {read write: crd:clusternetworkpolicies crd:networkpolicies}
  aggregate-antrea-policies-view: {read: crd:clusternetworkpolicies crd:networkpolicies}
  aggregate-traceflows-edit: {read write: crd:traceflows}
  aggregate-traceflows-view: {read: crd:traceflows}
  aggregate-antrea-clustergroups-edit: {read write: crd:clustergroups}
  aggregate-antrea-clustergroups-view: {read: crd:clustergroups}

# The API groups whose names are not GROUP.k8s.io.
groups:
  "": ""
  apps: apps
  cni: k8s.cni.cncf.io
  controlplane: controlplane.antrea.io
  crd: crd.antrea.io
  multicluster: multicluster.crd.antrea.io
  policy: policy.networking.k8s.io
  stats: stats.antrea.io
  system: system.antrea.io

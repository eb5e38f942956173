# The keys and values that Antrea v2.7.0's manifests set, by file.
antrea-agent.conf:
  featureGates: null
  ovsBridge: br-int
  hostGateway: antrea-gw0
  trafficEncapMode: encap
  podCIDRs: ''
  noSNAT: false
  snatFullyRandomPorts: false
  tunnelType: geneve
  tunnelPort: 0
  tunnelCsum: false
  trafficEncryptionMode: none
  enableBridgingMode: false
  disableTXChecksumOffload: false
  defaultMTU: 0
  packetInRate: 5000
  wireGuard: {port: 51820}
  egress: {exceptCIDRs: null, maxEgressIPsPerNode: 255, snatFullyRandomPorts: null, uniqueMACForSubInterfaces: true}
  serviceCIDR: ''
  serviceCIDRv6: ''
  apiPort: 10350
  clusterPort: 10351
  memberlist: {gossipVerifyOutgoing: true, gossipVerifyIncoming: true}
  enablePrometheusMetrics: true
  flowExporter: {enable: false, flowCollectorAddr: 'flow-aggregator/flow-aggregator:14739:grpc', flowPollInterval: 5s,
    activeFlowExportTimeout: 5s, idleFlowExportTimeout: 15s, protocolFilter: null}
  nodePortLocal: {enable: false, portRange: 61000-62000}
  kubeAPIServerOverride: ''
  dnsServerOverride: ''
  fqdnCacheMinTTL: 0
  tlsCipherSuites: ''
  tlsMinVersion: ''
  transportInterface: ''
  multicast:
    enable: false
    multicastInterfaces: null
    igmpQueryVersions: [1, 2, 3]
    igmpQueryInterval: 125s
  transportInterfaceCIDRs: null
  antreaProxy: {enable: true, proxyAll: false, nodePortAddresses: null, skipServices: null, proxyLoadBalancerIPs: true,
    serviceProxyName: '', defaultLoadBalancerMode: nat, disableServiceHealthCheckServer: false, serviceHealthCheckServerBindAddress: ''}
  ipsec: {authenticationMode: psk}
  multicluster:
    enableGateway: false
    namespace: ''
    enableStretchedNetworkPolicy: false
    enablePodToPodConnectivity: false
    trafficEncryptionMode: none
    wireGuard: {port: 51821}
  auditLogging: {maxSize: 500, maxBackups: 3, maxAge: 28, compress: true}
  secondaryNetwork: {ovsBridges: null}
  hostNetworkAcceleration: {enable: true}
  hostNetworkMode: iptables
antrea-cni.conflist:
  cniVersion: 0.3.0
  name: antrea
  plugins:
  - type: antrea
    ipam: {type: host-local}
  - type: portmap
    capabilities: {portMappings: true}
  - type: bandwidth
    capabilities: {bandwidth: true}
antrea-controller.conf:
  featureGates: null
  apiPort: 10349
  enablePrometheusMetrics: true
  selfSignedCert: true
  tlsCipherSuites: ''
  tlsMinVersion: ''
  clientCAFile: ''
  kubeAPIServerOverride: ''
  nodeIPAM: {enableNodeIPAM: false, clusterCIDRs: null, serviceCIDR: '', serviceCIDRv6: '', nodeCIDRMaskSizeIPv4: 24,
    nodeCIDRMaskSizeIPv6: 64}
  ipsecCSRSigner: {autoApprove: true, selfSignedCA: true}
  multicluster: {enableStretchedNetworkPolicy: false}
flow-aggregator.conf:
  mode: Aggregate
  activeFlowRecordTimeout: 60s
  inactiveFlowRecordTimeout: 90s
  aggregatorTransportProtocol: tls
  flowAggregatorAddress: ''
  recordContents: {podLabels: false}
  apiServer: {apiPort: 10348, tlsCipherSuites: '', tlsMinVersion: ''}
  flowCollector:
    enable: false
    address: ''
    recordFormat: IPFIX
    templateRefreshTimeout: 600s
    maxIPFIXMsgSize: 0
    tls: {enable: false, caSecretName: '', serverName: '', clientSecretName: '', minVersion: ''}
    includeK8sNames: true
    includeK8sUIDs: false
  clickHouse:
    enable: false
    database: default
    databaseURL: tcp://clickhouse-clickhouse.flow-visibility.svc:9000
    tls: {insecureSkipVerify: false, caCert: false}
    debug: false
    compress: true
    commitInterval: 8s
  s3Uploader: {enable: false, bucketName: '', bucketPrefix: '', region: us-west-2, recordFormat: CSV, compress: true,
    maxRecordsPerFile: 1e+06, uploadInterval: 60s}
  flowLogger:
    enable: false
    path: /tmp/antrea-flows.log
    maxSize: 100
    maxBackups: 3
    maxAge: 0
    compress: true
    recordFormat: CSV
    filters: []
    prettyPrint: true
  recordBufferSize: 8192
  flowStreamService: {enable: false}
  clusterID: ''
controller_manager_config.yaml:
  apiVersion: multicluster.crd.antrea.io/v1alpha1
  kind: MultiClusterConfig
  health: {healthProbeBindAddress: ':8080'}
  metrics: {bindAddress: '0'}
  webhook: {port: 9443}
  serviceCIDR: ''
  podCIDRs: ['']
  gatewayIPPrecedence: private
  endpointIPType: ClusterIP
  enableStretchedNetworkPolicy: false

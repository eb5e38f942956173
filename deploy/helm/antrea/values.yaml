# The names are those of Antrea's own chart; "(antrea-py)" marks additions. docs/get-started/helm.md is the manual.
# docs/reference/configuration describes the values that set a key of the agent or the controller.

# -- Images

# repository, tag and pullPolicy for all containers; each takes precedence over the two sections below.
image: {}
agentImage: {repository: antrea-py, tag: "", pullPolicy: IfNotPresent}
controllerImage: {repository: antrea-py, tag: "", pullPolicy: IfNotPresent}
# (antrea-py) For example [{name: my-registry}].
imagePullSecrets: []

# -- The release

# (antrea-py) Upgrades keep manual edits to the ConfigMap antrea-config. false: use only these values.
keepConfigEdits: true
# (antrea-py) false: you apply openapi/crds yourself.
crds: {install: true}
# For example {NodeNetworkPolicy: true}. Each goes to the agent, the controller or both, as it is needed.
featureGates: {}
logVerbosity: 0
kubeAPIServerOverride: ""

# -- The pod network

trafficEncapMode: encap
tunnelType: geneve
tunnelPort: 0
tunnelCsum: false
defaultMTU: 0
transportInterface: ""
transportInterfaceCIDRs: []
hostGateway: antrea-gw0
podCIDRs: ""
noSNAT: false
snatFullyRandomPorts: false
disableTXChecksumOffload: false
ovs:
  bridgeName: br-int
  datapathType: system # (antrea-py)
  # (antrea-py) With netdev: none, segmentationOffload or afxdp. Set it to none before you roll back.
  acceleration: none
  afxdpMaxPods: 4 # (antrea-py)
  hwOffload: false # no effect
cni:
  # Where the container runtime looks for plugins. Debian's containerd uses /usr/lib/cni.
  hostBinPath: /opt/cni/bin
  # (antrea-py) More such directories, if nodes differ. Every node gets the plugin in all of them.
  extraHostBinPaths: []
  # (antrea-py) Where the runtime looks for CNI configurations.
  hostConfPath: /etc/cni/net.d
  # Chained after Antrea's plugin.
  plugins: {portmap: true, bandwidth: true}
  # Plugins not to install on nodes: loopback, portmap, bandwidth.
  skipBinaries: []
  configFileMode: "644"

# -- Encryption: docs/tasks/encryption.md

trafficEncryptionMode: none
wireGuard: {port: 51820}
ipsec:
  authenticationMode: psk
  # Empty: you create the Secret antrea-ipsec.
  psk: ""
  udpEncapsulation: false # (antrea-py)
  csrSigner: {autoApprove: true, selfSignedCA: true}

# -- Services and Egress: docs/tasks/services.md, docs/tasks/egress.md

antreaProxy:
  enable: true
  proxyAll: false
  nodePortAddresses: []
  skipServices: []
  proxyLoadBalancerIPs: true
  serviceProxyName: ""
  defaultLoadBalancerMode: nat
  disableServiceHealthCheckServer: false
  serviceHealthCheckServerBindAddress: ""
serviceCIDR: ""
serviceCIDRv6: ""
nodePortLocal: {enable: false, portRange: 61000-62000}
multicast: {enable: false, multicastInterfaces: [], igmpQueryVersions: [1, 2, 3], igmpQueryInterval: 125s}
egress:
  exceptCIDRs: []
  maxEgressIPsPerNode: 255
  snatFullyRandomPorts: null
  uniqueMACForSubInterfaces: true

# -- Policies and flows

auditLogging: {maxSize: 500, maxBackups: 3, maxAge: 28, compress: true}
dnsServerOverride: ""
fqdnCacheMinTTL: 0
packetInRate: 5000
webhooks:
  # Gives each Namespace the label antrea.io/metadata.name.
  labelsMutator: {enable: false}
flowExporter:
  enable: false
  flowCollectorAddr: flow-aggregator/flow-aggregator:4739:tls
  flowPollInterval: 5s
  activeFlowExportTimeout: 5s
  idleFlowExportTimeout: 15s
  protocolFilter: null
  domainNames: false

# -- The APIs of agent and controller

tlsCipherSuites: ""
tlsMinVersion: ""
clientCAFile: ""

# -- (antrea-py) Scraping, alerts and dashboard: docs/operations/monitoring.md

monitoring:
  # PodMonitors for the Prometheus Operator, in kube-system, with a token that may only get /metrics.
  podMonitor:
    enable: false
    labels: {}
    interval: "" # default: that of Prometheus
    # Required with enable, because Prometheus cannot verify the agents' certificates. false: scrape only controllers.
    scrapeAgentsUnverified: null
  # The Namespace of the alerts and the dashboard.
  namespace: kube-system
  # A PrometheusRule for the Prometheus Operator. Alerts link to the manual's folder at docsURL.
  alerts: {enable: false, labels: {}, docsURL: ""}
  # A ConfigMap with the label grafana_dashboard, for Grafana's dashboard sidecar.
  dashboard: {enable: false, labels: {}}

# -- Workloads. `make generate` takes the defaults of scheduling, resources and capabilities from deploy/base.

agent:
  apiPort: 10350
  clusterPort: 10351
  memberlist:
    gossipVerifyOutgoing: true
    gossipVerifyIncoming: true
    gossipFailureTimeout: 400ms # (antrea-py)
  controllerHeartbeatTimeout: 500ms # (antrea-py)
  enablePrometheusMetrics: true
  # (antrea-py) Keys of antrea-agent.conf that have no value here.
  extraConfig: {}
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: [
    {key: CriticalAddonsOnly, operator: Exists},
    {effect: NoSchedule, operator: Exists},
    {effect: NoExecute, operator: Exists}]
  affinity: {}
  priorityClassName: system-node-critical
  dnsPolicy: ""
  updateStrategy: {type: RollingUpdate}
  extraVolumes: []
  # For nodes that have openvswitch loaded and let no container load modules.
  dontLoadKernelModules: false
  # The containers. extraEnv maps names to values; log files are limited in megabytes and in number.
  installCNI:
    extraEnv: {}
    resources: {requests: {cpu: 100m}}
    securityContext: {privileged: false, capabilities: [SYS_MODULE, DAC_OVERRIDE]}
  antreaAgent:
    extraArgs: []
    extraEnv: {}
    extraVolumeMounts: []
    logFileMaxSize: 100
    logFileMaxNum: 4
    resources: {requests: {cpu: 200m, memory: 128Mi}}
    securityContext: {privileged: true, capabilities: []}
  antreaOVS:
    extraArgs: []
    extraEnv: {}
    logFileMaxSize: 100
    logFileMaxNum: 4
    # With ovs.acceleration afxdp, a request of 128Mi grows by 84Mi for each port: afxdpMaxPods, and the uplink.
    resources: {requests: {cpu: 200m, memory: 128Mi}}
    # With ovs.datapathType netdev it is always privileged.
    securityContext: {privileged: false, capabilities: [NET_ADMIN, NET_RAW, SYS_NICE, IPC_LOCK]}
  antreaIPsec:
    resources: {requests: {cpu: 50m}}
    securityContext: {privileged: false, capabilities: [NET_ADMIN, NET_BIND_SERVICE, SETGID]}
  # (antrea-py) BIRD, in the DaemonSet antrea-bgp.
  antreaBGP:
    resources: {requests: {cpu: 50m, memory: 50Mi}}
  # (antrea-py) The owner of the protected nftables tables, in the DaemonSet antrea-nftables.
  antreaNFTables:
    resources: {requests: {cpu: 5m, memory: 32Mi}}
  # (antrea-py) Suricata, in the DaemonSet antrea-suricata.
  antreaSuricata:
    resources: {requests: {cpu: 100m, memory: 128Mi}}
  kubeletRootDir: /var/lib/kubelet # for SR-IOV networks
  antreaSysctlInit: # no effect
    enable: false
    hostSysctlDir: /etc/sysctl.d
    resources: {requests: {cpu: 50m}}
    securityContext: {privileged: true}

controller:
  # (antrea-py) Each needs a node of its own; docs/operations/high-availability.md.
  replicas: 1
  leaderElection: {leaseDuration: 3s} # (antrea-py)
  apiPort: 10349
  # If not 0, the NodePort of the Service antrea.
  apiNodePort: 0
  selfSignedCert: true
  enablePrometheusMetrics: true
  # (antrea-py) Keys of antrea-controller.conf that have no value here.
  extraConfig: {}
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: [
    {key: CriticalAddonsOnly, operator: Exists},
    {key: node-role.kubernetes.io/master, effect: NoSchedule},
    {key: node-role.kubernetes.io/control-plane, effect: NoSchedule},
    {key: node.antrea.io/agent-not-ready, operator: Exists},
    {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 0}]
  affinity: {}
  priorityClassName: system-cluster-critical
  antreaController:
    extraArgs: []
    extraEnv: {}
    logFileMaxSize: 100
    logFileMaxNum: 4
    resources: {requests: {cpu: 200m, memory: 176Mi}}

# -- Assign Egress IPs to EC2 network interfaces (docs/tasks/egress-aws.md).

egressAWS: {enable: false, region: ""}

# -- Pod CIDRs for Nodes, and additional Pod interfaces.

nodeIPAM:
  enable: false
  clusterCIDRs: []
  serviceCIDR: ""
  serviceCIDRv6: ""
  nodeCIDRMaskSizeIPv4: 24
  nodeCIDRMaskSizeIPv6: 64
secondaryNetwork: {ovsBridges: [], namespaceIsolation: false}

# -- The host network, and Multi-cluster.

enableBridgingMode: false
hostNetworkMode: iptables
hostNetworkAcceleration: {enable: true}
multicluster:
  enableGateway: false
  namespace: ""
  enableStretchedNetworkPolicy: false
  enablePodToPodConnectivity: false
  gatewayFailureTimeout: 450ms # (antrea-py)
  trafficEncryptionMode: none
  wireGuard: {port: 51821}

# -- No effect in antrea-py. Helm warns if you change these.

testing: {coverage: false, simulator: {enable: false}}
whereabouts: {enable: false}

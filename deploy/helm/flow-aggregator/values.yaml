# The names are those of Antrea's own chart; "(antrea-py)" marks additions. docs/helm.md is the manual, and
# docs/flow-aggregator.md explains the settings. `make generate` takes defaults from deploy/flow-aggregator.

# The same image as agent and controller.
image: {repository: antrea-py, tag: "", pullPolicy: IfNotPresent}
# (antrea-py) For example [{name: my-registry}].
imagePullSecrets: []
# (antrea-py) An upgrade keeps what was edited in flow-aggregator-configmap. false: values alone decide.
keepConfigEdits: true
# (antrea-py) Keys of flow-aggregator.conf that have no value here.
extraConfig: {}
logVerbosity: 0

# -- Collecting

# Aggregate joins both nodes' records of a connection; Proxy passes each on to flowCollector.
mode: Aggregate
activeFlowRecordTimeout: 60s
inactiveFlowRecordTimeout: 90s
# For IPFIX from agents: tls, tcp, udp or none.
aggregatorTransportProtocol: tls
# One more name or address for its certificate.
flowAggregatorAddress: ""
recordBufferSize: 8192
clusterID: ""
recordContents: {podLabels: true}
apiServer: {apiPort: 10348, tlsCipherSuites: "", tlsMinVersion: ""}

# -- Where flows go

# (antrea-py) What `antctl flows` asks.
flowStore:
  enable: true
  maxSize: 1024 # MB
  retention: 6h
  # A PersistentVolumeClaim, with which flows outlive the Pod.
  existingClaim: ""
flowCollector:
  enable: false
  # HOST:PORT:PROTOCOL
  address: ""
  observationDomainID: ""
  recordFormat: IPFIX
  templateRefreshTimeout: 600s
  maxIPFIXMsgSize: 0
  includeK8sNames: true
  includeK8sUIDs: false
  # The Secrets have ca.crt, and tls.crt with tls.key.
  tls: {enable: false, caSecretName: "", clientSecretName: "", serverName: "", minVersion: ""}
clickHouse:
  enable: false
  databaseURL: tcp://clickhouse-clickhouse.flow-visibility.svc:9000
  commitInterval: 8s
  compress: true
  debug: false
  # caCert: trust ca.crt of the Secret clickhouse-ca.
  tls: {insecureSkipVerify: false, caCert: false}
  # Empty: you create the Secret clickhouse-secret with these keys.
  connectionSecret: {username: "", password: ""}
s3Uploader:
  enable: false
  bucketName: ""
  bucketPrefix: ""
  region: us-west-2
  recordFormat: CSV
  compress: true
  maxRecordsPerFile: 1000000
  uploadInterval: 60s
  # Empty: you create the Secret flow-aggregator-aws-credentials with these keys.
  awsCredentials: {aws_access_key_id: "", aws_secret_access_key: "", aws_session_token: ""}
flowLogger:
  enable: false
  path: /tmp/antrea-flows.log
  maxSize: 100 # MB
  maxBackups: 3
  maxAge: 0 # days; 0: no limit
  compress: true
  recordFormat: CSV
  prettyPrint: true
  filters: []
flowStreamService: {enable: false}

# -- The workload

# More than one, and autoscaling, need the mode Proxy.
replicas: 1
autoscaling: {enable: false, minReplicas: 1, maxReplicas: 10, cpu: {averageUtilization: 70}}
priorityClassName: ""
hostNetwork: false
dnsPolicy: ""
hostAliases: []
flowAggregator:
  resources: {requests: {cpu: 200m, memory: 512Mi}}
  # Merged into the container's own.
  securityContext: {}
  # (antrea-py) Names and values, such as AWS_ENDPOINT_URL.
  extraEnv: {}

# -- No effect in antrea-py. Helm names those that you change.

antreaNamespace: kube-system
nameOverride: ""
fullnameOverride: ""
testing: {coverage: false}

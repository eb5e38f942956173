# The names are those of Antrea's own chart; "(antrea-py)" marks additions. docs/get-started/helm.md is the manual, and
# docs/reference/configuration/flow-aggregator.md describes the settings.
# `make generate` takes defaults from deploy/flow-aggregator.

# The same image as agent and controller.
image: {repository: antrea-py, tag: "", pullPolicy: IfNotPresent}
# (antrea-py) For example [{name: my-registry}].
imagePullSecrets: []
# (antrea-py) Upgrades keep manual edits to flow-aggregator-configmap. false: use only these values.
keepConfigEdits: true
# (antrea-py) Keys of flow-aggregator.conf that have no value here.
extraConfig: {}
logVerbosity: 0

# -- Collecting

mode: Aggregate
activeFlowRecordTimeout: 60s
inactiveFlowRecordTimeout: 90s
aggregatorTransportProtocol: tls
flowAggregatorAddress: ""
recordBufferSize: 8192
clusterID: ""
recordContents: {podLabels: true}
apiServer: {apiPort: 10348, tlsCipherSuites: "", tlsMinVersion: ""}

# -- Flow destinations

flowStore: # (antrea-py)
  enable: true
  maxSize: 1024
  retention: 6h
  # A PersistentVolumeClaim that keeps flows when the Pod is replaced.
  existingClaim: ""
flowCollector:
  enable: false
  address: ""
  observationDomainID: ""
  recordFormat: IPFIX
  templateRefreshTimeout: 600s
  maxIPFIXMsgSize: 0
  includeK8sNames: true
  includeK8sUIDs: false
  tls: {enable: false, caSecretName: "", clientSecretName: "", serverName: "", minVersion: ""}
clickHouse:
  enable: false
  databaseURL: tcp://clickhouse-clickhouse.flow-visibility.svc:9000
  commitInterval: 8s
  compress: true
  debug: false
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
  maxSize: 100
  maxBackups: 3
  maxAge: 0
  compress: true
  recordFormat: CSV
  prettyPrint: true
  filters: []
flowStreamService:
  enable: false
  # null means true, except that an upgrade leaves a port open that is already enabled without authentication.
  requireAuthentication: null

# -- The workload

# Multiple replicas and autoscaling require Proxy mode.
replicas: 1
autoscaling: {enable: false, minReplicas: 1, maxReplicas: 10, cpu: {averageUtilization: 70}}
priorityClassName: ""
hostNetwork: false
dnsPolicy: ""
hostAliases: []
flowAggregator:
  resources: {requests: {cpu: 200m, memory: 512Mi}}
  # Merged into the container's default securityContext.
  securityContext: {}
  # (antrea-py) Names and values, such as AWS_ENDPOINT_URL.
  extraEnv: {}

# -- (antrea-py) Scraping: docs/operations/monitoring.md

monitoring:
  # A PodMonitor for the Prometheus Operator, with a token that may only get /metrics.
  podMonitor: {enable: false, labels: {}, interval: ""}

# -- No effect in antrea-py. Helm warns if you change these.

antreaNamespace: kube-system
nameOverride: ""
fullnameOverride: ""
testing: {coverage: false}

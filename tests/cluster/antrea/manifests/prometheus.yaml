# Prometheus, with the token and the job names that the suite expects.
apiVersion: v1
kind: Namespace
metadata: {name: monitoring}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: prometheus, namespace: monitoring}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/service-account-token
metadata:
  name: prometheus-service-account-token
  namespace: monitoring
  annotations: {kubernetes.io/service-account.name: prometheus}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: prometheus}
rules: [{nonResourceURLs: [/metrics], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: prometheus}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prometheus}
subjects: [{kind: ServiceAccount, name: prometheus, namespace: monitoring}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: prometheus, namespace: monitoring}
data:
  prometheus.yml: |
    global: {scrape_interval: 5s}
    scrape_configs:
      - job_name: antrea-controllers
        scheme: https
        tls_config: {insecure_skip_verify: true} # the certificates are self-signed
        bearer_token_file: /var/run/secrets/kubernetes.io/serviceaccount/token
        static_configs: [{targets: ["antrea.kube-system.svc:443"]}]
      - job_name: antrea-agents
        scheme: https
        tls_config: {insecure_skip_verify: true}
        bearer_token_file: /var/run/secrets/kubernetes.io/serviceaccount/token
        static_configs: [{targets: ["172.30.0.11:10350", "172.30.0.12:10350", "172.30.0.13:10350"]}]
---
apiVersion: v1
kind: Pod
metadata: {name: prometheus, namespace: monitoring, labels: {app: prometheus}}
spec:
  serviceAccountName: prometheus
  containers:
    - name: prometheus
      image: antrea/toolbox:1.5-1
      command: [prometheus, --config.file=/config/prometheus.yml, --storage.tsdb.path=/tmp/data]
      readinessProbe: # waits for the first scrape of all four targets; the suite fails on a partial one
        exec: {command: [sh, -c, "curl -s 127.0.0.1:9090/api/v1/query -d 'query=sum(up)==4' | grep -q value"]}
        periodSeconds: 3
        timeoutSeconds: 5
      volumeMounts: [{name: config, mountPath: /config}]
  volumes: [{name: config, configMap: {name: prometheus}}]
---
apiVersion: v1
kind: Service
metadata: {name: prometheus, namespace: monitoring}
spec:
  type: NodePort
  selector: {app: prometheus}
  ports: [{port: 9090}]

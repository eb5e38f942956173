# ClickHouse, under the names that the suite expects from the ClickHouse operator.
apiVersion: v1
kind: Pod
metadata: {name: chi-clickhouse-clickhouse-0-0-0, namespace: flow-visibility, labels: {app: clickhouse}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: clickhouse
      image: antrea/toolbox:1.5-1
      command: [start-clickhouse]
      startupProbe: # creates the table
        exec: {command: [curl, -sS, --fail-with-body, --data-binary, "@/secret/flows.sql", "http://127.0.0.1:8123/"]}
        periodSeconds: 2
        timeoutSeconds: 10
        failureThreshold: 60
      volumeMounts: [{name: secret, mountPath: /secret}]
  volumes: [{name: secret, secret: {secretName: clickhouse-server}}]
---
apiVersion: v1
kind: Service
metadata: {name: clickhouse-clickhouse, namespace: flow-visibility}
spec:
  selector: {app: clickhouse}
  ports: [{name: http, port: 8123}, {name: https, port: 8443}, {name: tcp, port: 9000}, {name: tls, port: 9440}]

apiVersion: apps/v1
kind: Deployment
metadata: {name: flow-aggregator, namespace: flow-aggregator, labels: {app: flow-aggregator}}
spec:
  # Both nodes' records of a flow must reach the same process. Only Proxy mode supports more replicas.
  replicas: 1
  strategy: {type: Recreate}
  selector: {matchLabels: {app: flow-aggregator}}
  template:
    metadata:
      labels: {app: flow-aggregator, component: flow-aggregator}
    spec:
      serviceAccountName: flow-aggregator
      nodeSelector: {kubernetes.io/os: linux}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: flow-aggregator
          image: antrea-py
          imagePullPolicy: IfNotPresent
          command: [flow-aggregator]
          args: [--config=/etc/flow-aggregator/flow-aggregator.conf]
          env:
            - {name: HOME, value: /tmp}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: FA_CONFIG_MAP_NAME, value: flow-aggregator-configmap}
            - {name: CH_USERNAME, valueFrom: {secretKeyRef: {name: clickhouse-secret, key: username, optional: true}}}
            - {name: CH_PASSWORD, valueFrom: {secretKeyRef: {name: clickhouse-secret, key: password, optional: true}}}
            - name: AWS_ACCESS_KEY_ID
              valueFrom: {secretKeyRef: {name: flow-aggregator-aws-credentials, key: aws_access_key_id, optional: true}}
            - name: AWS_SECRET_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: flow-aggregator-aws-credentials, key: aws_secret_access_key, optional: true}}
            - name: AWS_SESSION_TOKEN
              valueFrom: {secretKeyRef: {name: flow-aggregator-aws-credentials, key: aws_session_token, optional: true}}
          ports:
            - {name: ipfix-udp, containerPort: 4739, protocol: UDP}
            - {name: ipfix-tcp, containerPort: 4739, protocol: TCP}
            - {name: grpc, containerPort: 14739, protocol: TCP}
            - {name: flowstream-grpc, containerPort: 14740, protocol: TCP}
            - {name: api, containerPort: 10348, protocol: TCP}
          resources: {requests: {cpu: 200m, memory: 512Mi}}
          readinessProbe:
            httpGet: {path: /readyz, port: api, scheme: HTTPS}
            timeoutSeconds: 5
            periodSeconds: 5
            failureThreshold: 5
          startupProbe:
            httpGet: {path: /livez, port: api, scheme: HTTPS}
            timeoutSeconds: 10
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: api, scheme: HTTPS}
            timeoutSeconds: 5
            periodSeconds: 20
            failureThreshold: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/flow-aggregator, readOnly: true}
            - {name: store, mountPath: /var/lib/flow-aggregator}
            - {name: run, mountPath: /var/run/antrea}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: config
          projected:
            defaultMode: 0440
            sources:
              - configMap: {name: flow-aggregator-configmap}
              - secret: {name: clickhouse-ca, optional: true, items: [{key: ca.crt, path: certs/clickhouse/ca.crt}]}
              - secret: {name: flow-collector-ca, optional: true, items: [{key: ca.crt, path: certs/flow-collector/ca.crt}]}
              - secret:
                  name: flow-collector-client
                  optional: true
                  items:
                    - {key: tls.crt, path: certs/flow-collector/tls.crt}
                    - {key: tls.key, path: certs/flow-collector/tls.key}
        # Use a PersistentVolumeClaim instead to keep stored flows when the Pod is replaced.
        - {name: store, emptyDir: {}}
        - {name: run, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
        - {name: tmp, emptyDir: {}}

apiVersion: apps/v1
kind: Deployment
metadata:
  name: antrea-controller
  namespace: kube-system
  labels: {app: antrea, component: antrea-controller}
spec:
  replicas: 1
  # With hostNetwork, the old and new Pod would conflict on the port.
  strategy: {type: Recreate}
  selector: {matchLabels: {app: antrea, component: antrea-controller}}
  template:
    metadata:
      labels: {app: antrea, component: antrea-controller}
    spec:
      serviceAccountName: antrea-controller
      hostNetwork: true # it runs before there is a pod network
      securityContext: {seLinuxOptions: {type: spc_t}} # SELinux denies host paths to other types
      priorityClassName: system-cluster-critical
      nodeSelector: {kubernetes.io/os: linux}
      tolerations:
        - {key: CriticalAddonsOnly, operator: Exists}
        - {key: node-role.kubernetes.io/master, effect: NoSchedule}
        - {key: node-role.kubernetes.io/control-plane, effect: NoSchedule}
        - {key: node.antrea.io/agent-not-ready, operator: Exists} # the controller removes this taint
        # Replace a controller on an unreachable node at once, rather than after five minutes.
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 0}
      containers:
        - name: antrea-controller
          image: antrea-py
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          command: [antrea-controller]
          args:
            - --config=/etc/antrea/antrea-controller.conf
            - --logtostderr=false
            - --log_dir=/var/log/antrea
            - --alsologtostderr
            - --log_file_max_size=100
            - --log_file_max_num=4
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: SERVICEACCOUNT_NAME, valueFrom: {fieldRef: {fieldPath: spec.serviceAccountName}}}
            - {name: ANTREA_CONFIG_MAP_NAME, value: antrea-config}
          ports: [{name: api, containerPort: 10349, protocol: TCP}]
          resources: {requests: {cpu: 200m, memory: 176Mi}}
          readinessProbe:
            httpGet: {host: localhost, path: /readyz, port: api, scheme: HTTPS}
            initialDelaySeconds: 5
            timeoutSeconds: 5
            periodSeconds: 10
            failureThreshold: 5
          startupProbe:
            httpGet: {host: localhost, path: /livez, port: api, scheme: HTTPS}
            timeoutSeconds: 10
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {host: localhost, path: /livez, port: api, scheme: HTTPS}
            timeoutSeconds: 5
            periodSeconds: 10
            failureThreshold: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: antrea-config, mountPath: /etc/antrea/antrea-controller.conf, subPath: antrea-controller.conf, readOnly: true}
            - {name: antrea-controller-tls, mountPath: /var/run/antrea/antrea-controller-tls, readOnly: true}
            - {name: run, mountPath: /var/run/antrea}
            - {name: tmp, mountPath: /tmp}
            - {name: bundles, mountPath: /var/tmp}
            - {name: host-var-log-antrea, mountPath: /var/log/antrea}
      volumes:
        - {name: antrea-config, configMap: {name: antrea-config}}
        # Used only with selfSignedCert: false, when you provide the Secret.
        - {name: antrea-controller-tls, secret: {secretName: antrea-controller-tls, defaultMode: 0400, optional: true}}
        - {name: run, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
        - {name: tmp, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
        # Support bundles: logs, and everything that is computed for a large cluster.
        - {name: bundles, emptyDir: {sizeLimit: 4Gi}}
        - {name: host-var-log-antrea, hostPath: {path: /var/log/antrea, type: DirectoryOrCreate}}

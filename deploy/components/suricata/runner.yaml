# Suricata holds the state of inspected connections, so it must outlive antrea-agent's Pods.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: antrea-suricata
  namespace: kube-system
  labels: {app: antrea, component: antrea-suricata}
spec:
  selector: {matchLabels: {app: antrea, component: antrea-suricata}}
  # A restart resets inspected connections, so an upgrade leaves these Pods running.
  updateStrategy: {type: OnDelete}
  template:
    metadata:
      labels: {app: antrea, component: antrea-suricata}
    spec:
      automountServiceAccountToken: false
      hostNetwork: true
      securityContext: {seLinuxOptions: {type: spc_t}} # SELinux denies host paths to other types
      priorityClassName: system-node-critical
      nodeSelector: {kubernetes.io/os: linux}
      tolerations:
        - {key: CriticalAddonsOnly, operator: Exists}
        - {effect: NoSchedule, operator: Exists}
        - {effect: NoExecute, operator: Exists}
      containers:
        - name: antrea-suricata
          image: antrea-py:latest
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          command: [start_suricata]
          resources: {requests: {cpu: 100m, memory: 128Mi}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            seccompProfile: {type: RuntimeDefault}
            # To start Suricata as nobody with its two network capabilities, connect to it, and stop it.
            capabilities: {drop: [ALL], add: [NET_ADMIN, NET_RAW, SETUID, SETGID, DAC_OVERRIDE, KILL]}
          volumeMounts:
            # Agents replace the subdirectory "suricata", which a mount of it would not follow.
            - {name: host-var-run-antrea, mountPath: /var/run/antrea}
            - {name: host-var-log-antrea, mountPath: /var/log/antrea}
      volumes:
        - {name: host-var-run-antrea, hostPath: {path: /var/run/antrea, type: DirectoryOrCreate}}
        - {name: host-var-log-antrea, hostPath: {path: /var/log/antrea, type: DirectoryOrCreate}}

# The kernel deletes protected tables when their socket closes, so their owner must outlive the Pods of antrea-agent.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: antrea-nftables
  namespace: kube-system
  labels: {app: antrea, component: antrea-nftables}
spec:
  selector: {matchLabels: {app: antrea, component: antrea-nftables}}
  # An upgrade leaves these Pods running, so that they never restart together with the agent.
  updateStrategy: {type: OnDelete}
  template:
    metadata:
      labels: {app: antrea, component: antrea-nftables}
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
        - name: antrea-nftables
          image: antrea-py:latest
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          command: [start_nft_owner]
          # The agent creates this file when the process does not respond. A new process deletes it.
          startupProbe:
            exec: {command: [test, "!", -e, /var/run/antrea/nftables/unresponsive]}
            timeoutSeconds: 10
            periodSeconds: 10
            failureThreshold: 60
          livenessProbe:
            exec: {command: [test, "!", -e, /var/run/antrea/nftables/unresponsive]}
            timeoutSeconds: 10
            periodSeconds: 10
            failureThreshold: 2
            terminationGracePeriodSeconds: 1
          resources: {requests: {cpu: 5m, memory: 32Mi}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            seccompProfile: {type: RuntimeDefault}
            capabilities: {drop: [ALL], add: [NET_ADMIN]}
          volumeMounts:
            - {name: host-var-run-antrea-nftables, mountPath: /var/run/antrea/nftables}
      volumes:
        - {name: host-var-run-antrea-nftables, hostPath: {path: /var/run/antrea/nftables, type: DirectoryOrCreate}}

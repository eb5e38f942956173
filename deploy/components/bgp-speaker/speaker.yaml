# BIRD holds the BGP sessions, so it must outlive antrea-agent's Pods.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: antrea-bgp
  namespace: kube-system
  labels: {app: antrea, component: antrea-bgp}
spec:
  selector: {matchLabels: {app: antrea, component: antrea-bgp}}
  # A router that uses BFD drops a Node's routes when BIRD restarts, so an upgrade leaves these Pods running.
  updateStrategy: {type: OnDelete}
  template:
    metadata:
      labels: {app: antrea, component: antrea-bgp}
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
        - name: antrea-bgp
          image: antrea-py:latest
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          command: [start_bird]
          resources: {requests: {cpu: 50m, memory: 50Mi}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            seccompProfile: {type: RuntimeDefault}
            # For the priority of BFD packets, port 179, and binding sockets to an interface.
            capabilities: {drop: [ALL], add: [NET_ADMIN, NET_BIND_SERVICE, NET_RAW]}
          volumeMounts:
            - {name: host-var-run-antrea-bgp, mountPath: /var/run/antrea/bgp}
      volumes:
        - {name: host-var-run-antrea-bgp, hostPath: {path: /var/run/antrea/bgp, type: DirectoryOrCreate}}

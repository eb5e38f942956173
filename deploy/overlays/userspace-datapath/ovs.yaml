# ovs-vswitchd forwards the packets here, so it must outlive antrea-agent's Pods. A new Pod starts before the old one
# stops and waits to take over, so traffic pauses only while ovs-vswitchd starts.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: antrea-ovs
  namespace: kube-system
  labels: {app: antrea, component: antrea-ovs}
spec:
  selector: {matchLabels: {app: antrea, component: antrea-ovs}}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  minReadySeconds: 5
  template:
    metadata:
      labels: {app: antrea, component: antrea-ovs}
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
        - name: antrea-ovs
          image: antrea-py:latest
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          command: [start_ovs]
          args: [--userspace, --log_file_max_size=100, --log_file_max_num=4]
          resources: {requests: {cpu: 200m, memory: 128Mi}}
          # OVS needs the host's /dev/net/tun, which some runtimes deny to unprivileged containers.
          securityContext: {privileged: true}
          # The old Pod's file counts too: that Pod stops only after this one is ready.
          startupProbe:
            exec: {command: [test, -e, /var/run/openvswitch/ovs-vswitchd.pid]}
            timeoutSeconds: 10
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            exec: {command: [timeout, "10", container_liveness_probe, ovs]}
            initialDelaySeconds: 5
            timeoutSeconds: 10
            periodSeconds: 10
            failureThreshold: 5
          volumeMounts:
            - {name: host-var-run-antrea, mountPath: /var/run/openvswitch, subPath: openvswitch}
            - {name: host-var-log-antrea, mountPath: /var/log/openvswitch, subPath: openvswitch}
      volumes:
        - {name: host-var-run-antrea, hostPath: {path: /var/run/antrea, type: DirectoryOrCreate}}
        - {name: host-var-log-antrea, hostPath: {path: /var/log/antrea, type: DirectoryOrCreate}}

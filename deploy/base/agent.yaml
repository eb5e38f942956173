apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: antrea-agent
  namespace: kube-system
  labels: {app: antrea, component: antrea-agent}
spec:
  selector: {matchLabels: {app: antrea, component: antrea-agent}}
  updateStrategy: {type: RollingUpdate}
  template:
    metadata:
      labels: {app: antrea, component: antrea-agent}
      annotations: {kubectl.kubernetes.io/default-container: antrea-agent}
    spec:
      serviceAccountName: antrea-agent
      hostNetwork: true
      securityContext: {seLinuxOptions: {type: spc_t}} # SELinux denies host paths to other types
      priorityClassName: system-node-critical
      nodeSelector: {kubernetes.io/os: linux}
      tolerations:
        - {key: CriticalAddonsOnly, operator: Exists}
        - {effect: NoSchedule, operator: Exists}
        - {effect: NoExecute, operator: Exists}
      initContainers:
        # Installs the CNI plugin and its configuration, and loads the kernel module.
        - name: install-cni
          image: antrea-py
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          command: [install_cni]
          env:
            - {name: SKIP_CNI_BINARIES} # plugins not to install: loopback, portmap, bandwidth
            - {name: CONFIG_FILE_MODE, value: "644"}
          resources: {requests: {cpu: 100m}}
          securityContext:
            capabilities: {drop: [ALL], add: [SYS_MODULE, DAC_OVERRIDE]}
          volumeMounts:
            - {name: antrea-config, mountPath: /etc/antrea/antrea-cni.conflist, subPath: antrea-cni.conflist, readOnly: true}
            - {name: host-cni-conf, mountPath: /host/etc/cni/net.d}
            - {name: host-cni-bin, mountPath: /host/opt/cni/bin}
            - {name: host-lib-modules, mountPath: /lib/modules, readOnly: true}
            - {name: host-var-run-antrea, mountPath: /var/run/antrea}
      containers:
        - name: antrea-agent
          image: antrea-py
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          command: [antrea-agent]
          args:
            - --config=/etc/antrea/antrea-agent.conf
            - --logtostderr=false
            - --log_dir=/var/log/antrea
            - --alsologtostderr
            - --log_file_max_size=100
            - --log_file_max_num=4
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: ANTREA_STATE_DIR, value: /var/lib/antrea} # policies for Nodes survive a reboot there
          ports: [{name: api, containerPort: 10350, protocol: TCP}]
          resources: {requests: {cpu: 200m, memory: 128Mi}}
          startupProbe:
            httpGet: {host: localhost, path: /livez, port: api, scheme: HTTPS}
            timeoutSeconds: 10
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {host: localhost, path: /livez, port: api, scheme: HTTPS}
            initialDelaySeconds: 10
            timeoutSeconds: 5
            periodSeconds: 10
            failureThreshold: 5
          readinessProbe:
            httpGet: {host: localhost, path: /readyz, port: api, scheme: HTTPS}
            initialDelaySeconds: 5
            timeoutSeconds: 5
            periodSeconds: 10
            failureThreshold: 8
          securityContext: {privileged: true} # network namespaces of Pods, sysctls, links
          volumeMounts:
            - {name: antrea-config, mountPath: /etc/antrea/antrea-agent.conf, subPath: antrea-agent.conf, readOnly: true}
            - {name: host-var-run-antrea, mountPath: /var/run/antrea}
            - {name: host-var-run-antrea, mountPath: /var/run/openvswitch, subPath: openvswitch}
            # host-local's IP allocations.
            - {name: host-var-run-antrea, mountPath: /var/lib/cni, subPath: cni}
            - {name: host-var-lib-antrea, mountPath: /var/lib/antrea}
            - {name: host-var-log-antrea, mountPath: /var/log/antrea}
            - {name: host-proc, mountPath: /host/proc, readOnly: true}
            - {name: host-var-run-netns, mountPath: /host/var/run/netns, readOnly: true, mountPropagation: HostToContainer}
            - {name: xtables-lock, mountPath: /run/xtables.lock}
            # Capture files outlive a restart of the container.
            - {name: packet-captures, mountPath: /tmp/antrea/packetcapture}
        - name: antrea-ovs
          image: antrea-py
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          command: [start_ovs]
          args: [--log_file_max_size=100, --log_file_max_num=4]
          resources: {requests: {cpu: 200m, memory: 128Mi}}
          securityContext:
            capabilities: {drop: [ALL], add: [NET_ADMIN, NET_RAW, SYS_NICE, IPC_LOCK]}
          startupProbe:
            exec: {command: [timeout, "10", container_liveness_probe, ovs]}
            timeoutSeconds: 10
            periodSeconds: 5
            failureThreshold: 120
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
        - {name: antrea-config, configMap: {name: antrea-config}}
        - {name: host-cni-conf, hostPath: {path: /etc/cni/net.d}}
        - {name: host-cni-bin, hostPath: {path: /opt/cni/bin}}
        - {name: host-proc, hostPath: {path: /proc}}
        - {name: host-var-run-netns, hostPath: {path: /var/run/netns}}
        - {name: host-var-run-antrea, hostPath: {path: /var/run/antrea, type: DirectoryOrCreate}}
        - {name: host-var-lib-antrea, hostPath: {path: /var/lib/antrea, type: DirectoryOrCreate}}
        - {name: host-var-log-antrea, hostPath: {path: /var/log/antrea, type: DirectoryOrCreate}}
        - {name: host-lib-modules, hostPath: {path: /lib/modules}}
        - {name: xtables-lock, hostPath: {path: /run/xtables.lock, type: FileOrCreate}}
        - {name: packet-captures, emptyDir: {}}

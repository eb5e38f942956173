apiVersion: v1
kind: ConfigMap
metadata:
  name: antrea-config
  namespace: kube-system
  labels:
    app: antrea
data:
  antrea-agent.conf: "featureGates:\n  AntreaIPAM: true\ntrafficEncapMode: noEncap\novsDatapathType:
    netdev\n"
  antrea-cni.conflist: "{\n  \"cniVersion\": \"0.3.0\",\n  \"name\": \"antrea\",\n
    \ \"plugins\": [\n    {\"type\": \"antrea\", \"ipam\": {\"type\": \"host-local\"}},\n
    \   {\"type\": \"portmap\", \"capabilities\": {\"portMappings\": true}},\n    {\"type\":
    \"bandwidth\", \"capabilities\": {\"bandwidth\": true}}\n  ]\n}\n"
  antrea-controller.conf: "featureGates:\n  AntreaIPAM: true\napiPort: 10449\n"
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: antrea-agent
  namespace: kube-system
  labels:
    app: antrea
    component: antrea-agent
  annotations:
    antrea.io/installed-spec: '{"selector":{"matchLabels":{"app":"antrea","component":"antrea-agent"}},"updateStrategy":{"type":"RollingUpdate"},"template":{"metadata":{"labels":{"app":"antrea","component":"antrea-agent"},"annotations":{"kubectl.kubernetes.io/default-container":"antrea-agent"}},"spec":{"serviceAccountName":"antrea-agent","hostNetwork":true,"priorityClassName":"system-node-critical","nodeSelector":{"kubernetes.io/os":"linux"},"tolerations":[{"key":"CriticalAddonsOnly","operator":"Exists"},{"effect":"NoSchedule","operator":"Exists"},{"effect":"NoExecute","operator":"Exists"}],"initContainers":[{"name":"install-cni","image":"antrea-py","imagePullPolicy":"IfNotPresent","command":["install_cni"],"env":[{"name":"SKIP_CNI_BINARIES"},{"name":"CONFIG_FILE_MODE","value":"644"},{"name":"SKIP_LOADING_KERNEL_MODULES","value":"1"}],"resources":{"requests":{"cpu":"100m"}},"securityContext":{"capabilities":{"drop":["ALL"],"add":["SYS_MODULE","DAC_OVERRIDE"]}},"volumeMounts":[{"name":"antrea-config","mountPath":"/etc/antrea/antrea-cni.conflist","subPath":"antrea-cni.conflist","readOnly":true},{"name":"host-cni-conf","mountPath":"/host/etc/cni/net.d"},{"name":"host-cni-bin","mountPath":"/host/opt/cni/bin"},{"name":"host-lib-modules","mountPath":"/lib/modules","readOnly":true},{"name":"host-var-run-antrea","mountPath":"/var/run/antrea"}],"args":["--when-ready"]}],"containers":[{"name":"antrea-agent","image":"antrea-py","imagePullPolicy":"IfNotPresent","command":["antrea-agent"],"args":["--config=/etc/antrea/antrea-agent.conf","--logtostderr=false","--log_dir=/var/log/antrea","--alsologtostderr","--log_file_max_size=100","--log_file_max_num=4"],"env":[{"name":"POD_NAME","valueFrom":{"fieldRef":{"fieldPath":"metadata.name"}}},{"name":"POD_NAMESPACE","valueFrom":{"fieldRef":{"fieldPath":"metadata.namespace"}}},{"name":"NODE_NAME","valueFrom":{"fieldRef":{"fieldPath":"spec.nodeName"}}}],"ports":[{"name":"api","containerPort":10350,"protocol":"TCP"}],"resources":{"requests":{"cpu":"200m","memory":"128Mi"}},"livenessProbe":{"httpGet":{"host":"localhost","path":"/livez","port":"api","scheme":"HTTPS"},"initialDelaySeconds":10,"timeoutSeconds":5,"periodSeconds":10,"failureThreshold":5},"readinessProbe":{"httpGet":{"host":"localhost","path":"/readyz","port":"api","scheme":"HTTPS"},"initialDelaySeconds":5,"timeoutSeconds":5,"periodSeconds":10,"failureThreshold":8},"securityContext":{"privileged":true},"volumeMounts":[{"name":"antrea-config","mountPath":"/etc/antrea/antrea-agent.conf","subPath":"antrea-agent.conf","readOnly":true},{"name":"host-var-run-antrea","mountPath":"/var/run/antrea"},{"name":"host-var-run-antrea","mountPath":"/var/run/openvswitch","subPath":"openvswitch"},{"name":"host-var-run-antrea","mountPath":"/var/lib/cni","subPath":"cni"},{"name":"host-var-log-antrea","mountPath":"/var/log/antrea"},{"name":"host-proc","mountPath":"/host/proc","readOnly":true},{"name":"host-var-run-netns","mountPath":"/host/var/run/netns","readOnly":true,"mountPropagation":"HostToContainer"},{"name":"xtables-lock","mountPath":"/run/xtables.lock"},{"name":"packet-captures","mountPath":"/tmp/antrea/packetcapture"},{"name":"host-cni-conf","mountPath":"/host/etc/cni/net.d"}]}],"volumes":[{"name":"antrea-config","configMap":{"name":"antrea-config"}},{"name":"host-cni-conf","hostPath":{"path":"/etc/cni/net.d"}},{"name":"host-cni-bin","hostPath":{"path":"/opt/cni/bin"}},{"name":"host-proc","hostPath":{"path":"/proc"}},{"name":"host-var-run-netns","hostPath":{"path":"/var/run/netns"}},{"name":"host-var-run-antrea","hostPath":{"path":"/var/run/antrea","type":"DirectoryOrCreate"}},{"name":"host-var-log-antrea","hostPath":{"path":"/var/log/antrea","type":"DirectoryOrCreate"}},{"name":"host-lib-modules","hostPath":{"path":"/lib/modules"}},{"name":"xtables-lock","hostPath":{"path":"/run/xtables.lock","type":"FileOrCreate"}},{"name":"packet-captures","emptyDir":{}}]}}}'
spec:
  selector:
    matchLabels:
      app: antrea
      component: antrea-agent
  updateStrategy:
    type: RollingUpdate
  template:
    metadata:
      labels:
        app: antrea
        component: antrea-agent
      annotations:
        kubectl.kubernetes.io/default-container: antrea-agent
        antrea.io/config-checksum: 80925db76348b2b5918f771b3962e4671a0380de26b040b5f4695764efb0fd54
    spec:
      serviceAccountName: antrea-agent
      hostNetwork: true
      priorityClassName: system-node-critical
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
      - key: CriticalAddonsOnly
        operator: Exists
      - effect: NoSchedule
        operator: Exists
      - effect: NoExecute
        operator: Exists
      initContainers:
      - name: install-cni
        image: registry.example/antrea-py:0.2.0
        imagePullPolicy: IfNotPresent
        command:
        - install_cni
        env:
        - name: SKIP_CNI_BINARIES
        - name: CONFIG_FILE_MODE
          value: '644'
        - name: SKIP_LOADING_KERNEL_MODULES
          value: '1'
        resources:
          requests:
            cpu: 100m
        securityContext:
          capabilities:
            drop:
            - ALL
            add:
            - SYS_MODULE
            - DAC_OVERRIDE
        volumeMounts:
        - name: antrea-config
          mountPath: /etc/antrea/antrea-cni.conflist
          subPath: antrea-cni.conflist
          readOnly: true
        - name: host-cni-conf
          mountPath: /host/etc/cni/net.d
        - name: host-cni-bin
          mountPath: /host/opt/cni/bin
        - name: host-lib-modules
          mountPath: /lib/modules
          readOnly: true
        - name: host-var-run-antrea
          mountPath: /var/run/antrea
        args:
        - --when-ready
      containers:
      - name: antrea-agent
        image: registry.example/antrea-py:0.2.0
        imagePullPolicy: IfNotPresent
        command:
        - antrea-agent
        args:
        - --config=/etc/antrea/antrea-agent.conf
        - --logtostderr=false
        - --log_dir=/var/log/antrea
        - --alsologtostderr
        - --log_file_max_size=100
        - --log_file_max_num=4
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: NODE_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        ports:
        - name: api
          containerPort: 10350
          protocol: TCP
        resources:
          requests:
            cpu: 200m
            memory: 128Mi
        livenessProbe:
          httpGet:
            host: localhost
            path: /livez
            port: api
            scheme: HTTPS
          initialDelaySeconds: 10
          timeoutSeconds: 5
          periodSeconds: 10
          failureThreshold: 5
        readinessProbe:
          httpGet:
            host: localhost
            path: /readyz
            port: api
            scheme: HTTPS
          initialDelaySeconds: 5
          timeoutSeconds: 5
          periodSeconds: 10
          failureThreshold: 8
        securityContext:
          privileged: true
        volumeMounts:
        - name: antrea-config
          mountPath: /etc/antrea/antrea-agent.conf
          subPath: antrea-agent.conf
          readOnly: true
        - name: host-var-run-antrea
          mountPath: /var/run/antrea
        - name: host-var-run-antrea
          mountPath: /var/run/openvswitch
          subPath: openvswitch
        - name: host-var-run-antrea
          mountPath: /var/lib/cni
          subPath: cni
        - name: host-var-log-antrea
          mountPath: /var/log/antrea
        - name: host-proc
          mountPath: /host/proc
          readOnly: true
        - name: host-var-run-netns
          mountPath: /host/var/run/netns
          readOnly: true
          mountPropagation: HostToContainer
        - name: xtables-lock
          mountPath: /run/xtables.lock
        - name: packet-captures
          mountPath: /tmp/antrea/packetcapture
        - name: host-cni-conf
          mountPath: /host/etc/cni/net.d
      volumes:
      - name: antrea-config
        configMap:
          name: antrea-config
      - name: host-cni-conf
        hostPath:
          path: /etc/cni/net.d
      - name: host-cni-bin
        hostPath:
          path: /opt/cni/bin
      - name: host-proc
        hostPath:
          path: /proc
      - name: host-var-run-netns
        hostPath:
          path: /var/run/netns
      - name: host-var-run-antrea
        hostPath:
          path: /var/run/antrea
          type: DirectoryOrCreate
      - name: host-var-log-antrea
        hostPath:
          path: /var/log/antrea
          type: DirectoryOrCreate
      - name: host-lib-modules
        hostPath:
          path: /lib/modules
      - name: xtables-lock
        hostPath:
          path: /run/xtables.lock
          type: FileOrCreate
      - name: packet-captures
        emptyDir: {}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: antrea-controller
  namespace: kube-system
  labels:
    app: antrea
    component: antrea-controller
  annotations:
    antrea.io/installed-spec: '{"replicas":1,"strategy":{"type":"Recreate"},"selector":{"matchLabels":{"app":"antrea","component":"antrea-controller"}},"template":{"metadata":{"labels":{"app":"antrea","component":"antrea-controller"}},"spec":{"serviceAccountName":"antrea-controller","hostNetwork":true,"priorityClassName":"system-cluster-critical","nodeSelector":{"kubernetes.io/os":"linux"},"tolerations":[{"key":"CriticalAddonsOnly","operator":"Exists"},{"key":"node-role.kubernetes.io/master","effect":"NoSchedule"},{"key":"node-role.kubernetes.io/control-plane","effect":"NoSchedule"},{"key":"node.kubernetes.io/unreachable","operator":"Exists","effect":"NoExecute","tolerationSeconds":0}],"containers":[{"name":"antrea-controller","image":"antrea-py","imagePullPolicy":"IfNotPresent","command":["antrea-controller"],"args":["--config=/etc/antrea/antrea-controller.conf","--logtostderr=false","--log_dir=/var/log/antrea","--alsologtostderr","--log_file_max_size=100","--log_file_max_num=4"],"env":[{"name":"POD_NAME","valueFrom":{"fieldRef":{"fieldPath":"metadata.name"}}},{"name":"POD_NAMESPACE","valueFrom":{"fieldRef":{"fieldPath":"metadata.namespace"}}},{"name":"NODE_NAME","valueFrom":{"fieldRef":{"fieldPath":"spec.nodeName"}}},{"name":"SERVICEACCOUNT_NAME","valueFrom":{"fieldRef":{"fieldPath":"spec.serviceAccountName"}}},{"name":"ANTREA_CONFIG_MAP_NAME","value":"antrea-config"}],"ports":[{"name":"api","containerPort":10349,"protocol":"TCP"}],"resources":{"requests":{"cpu":"200m","memory":"128Mi"}},"readinessProbe":{"httpGet":{"host":"localhost","path":"/readyz","port":"api","scheme":"HTTPS"},"initialDelaySeconds":5,"timeoutSeconds":5,"periodSeconds":10,"failureThreshold":5},"livenessProbe":{"httpGet":{"host":"localhost","path":"/livez","port":"api","scheme":"HTTPS"},"timeoutSeconds":5,"periodSeconds":10,"failureThreshold":5},"securityContext":{"allowPrivilegeEscalation":false,"readOnlyRootFilesystem":true,"capabilities":{"drop":["ALL"]},"seccompProfile":{"type":"RuntimeDefault"}},"volumeMounts":[{"name":"antrea-config","mountPath":"/etc/antrea/antrea-controller.conf","subPath":"antrea-controller.conf","readOnly":true},{"name":"antrea-controller-tls","mountPath":"/var/run/antrea/antrea-controller-tls","readOnly":true},{"name":"run","mountPath":"/var/run/antrea"},{"name":"tmp","mountPath":"/tmp"},{"name":"bundles","mountPath":"/var/tmp"},{"name":"host-var-log-antrea","mountPath":"/var/log/antrea"}]}],"volumes":[{"name":"antrea-config","configMap":{"name":"antrea-config"}},{"name":"antrea-controller-tls","secret":{"secretName":"antrea-controller-tls","defaultMode":256,"optional":true}},{"name":"run","emptyDir":{"medium":"Memory","sizeLimit":"16Mi"}},{"name":"tmp","emptyDir":{"medium":"Memory","sizeLimit":"16Mi"}},{"name":"bundles","emptyDir":{"sizeLimit":"4Gi"}},{"name":"host-var-log-antrea","hostPath":{"path":"/var/log/antrea","type":"DirectoryOrCreate"}}]}}}'
spec:
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app: antrea
      component: antrea-controller
  template:
    metadata:
      labels:
        app: antrea
        component: antrea-controller
      annotations:
        antrea.io/config-checksum: 6f76f8788f8b9e1e4f69197a6e4753dbe17edab8d953272c0c8aac14f41131e6
    spec:
      serviceAccountName: antrea-controller
      hostNetwork: true
      priorityClassName: system-cluster-critical
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
      - key: CriticalAddonsOnly
        operator: Exists
      - key: node-role.kubernetes.io/master
        effect: NoSchedule
      - key: node-role.kubernetes.io/control-plane
        effect: NoSchedule
      - key: node.kubernetes.io/unreachable
        operator: Exists
        effect: NoExecute
        tolerationSeconds: 0
      containers:
      - name: antrea-controller
        image: registry.example/antrea-py:0.2.0
        imagePullPolicy: IfNotPresent
        command:
        - antrea-controller
        args:
        - --config=/etc/antrea/antrea-controller.conf
        - --logtostderr=false
        - --log_dir=/var/log/antrea
        - --alsologtostderr
        - --log_file_max_size=100
        - --log_file_max_num=4
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: NODE_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        - name: SERVICEACCOUNT_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.serviceAccountName
        - name: ANTREA_CONFIG_MAP_NAME
          value: antrea-config
        ports:
        - name: api
          containerPort: 10449
          protocol: TCP
        resources:
          requests:
            cpu: 200m
            memory: 128Mi
        readinessProbe:
          httpGet:
            host: localhost
            path: /readyz
            port: api
            scheme: HTTPS
          initialDelaySeconds: 5
          timeoutSeconds: 5
          periodSeconds: 10
          failureThreshold: 5
        livenessProbe:
          httpGet:
            host: localhost
            path: /livez
            port: api
            scheme: HTTPS
          timeoutSeconds: 5
          periodSeconds: 10
          failureThreshold: 5
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop:
            - ALL
          seccompProfile:
            type: RuntimeDefault
        volumeMounts:
        - name: antrea-config
          mountPath: /etc/antrea/antrea-controller.conf
          subPath: antrea-controller.conf
          readOnly: true
        - name: antrea-controller-tls
          mountPath: /var/run/antrea/antrea-controller-tls
          readOnly: true
        - name: run
          mountPath: /var/run/antrea
        - name: tmp
          mountPath: /tmp
        - name: bundles
          mountPath: /var/tmp
        - name: host-var-log-antrea
          mountPath: /var/log/antrea
      volumes:
      - name: antrea-config
        configMap:
          name: antrea-config
      - name: antrea-controller-tls
        secret:
          secretName: antrea-controller-tls
          defaultMode: 256
          optional: true
      - name: run
        emptyDir:
          medium: Memory
          sizeLimit: 16Mi
      - name: tmp
        emptyDir:
          medium: Memory
          sizeLimit: 16Mi
      - name: bundles
        emptyDir:
          sizeLimit: 4Gi
      - name: host-var-log-antrea
        hostPath:
          path: /var/log/antrea
          type: DirectoryOrCreate
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: antrea-ovs
  namespace: kube-system
  labels:
    app: antrea
    component: antrea-ovs
  annotations:
    antrea.io/installed-spec: '{"selector":{"matchLabels":{"app":"antrea","component":"antrea-ovs"}},"updateStrategy":{"type":"RollingUpdate","rollingUpdate":{"maxSurge":1,"maxUnavailable":0}},"minReadySeconds":5,"template":{"metadata":{"labels":{"app":"antrea","component":"antrea-ovs"}},"spec":{"automountServiceAccountToken":false,"hostNetwork":true,"priorityClassName":"system-node-critical","nodeSelector":{"kubernetes.io/os":"linux"},"tolerations":[{"key":"CriticalAddonsOnly","operator":"Exists"},{"effect":"NoSchedule","operator":"Exists"},{"effect":"NoExecute","operator":"Exists"}],"containers":[{"name":"antrea-ovs","image":"antrea-py:latest","imagePullPolicy":"IfNotPresent","command":["start_ovs"],"args":["--userspace","--log_file_max_size=100","--log_file_max_num=4"],"resources":{"requests":{"cpu":"200m","memory":"128Mi"}},"securityContext":{"privileged":true},"livenessProbe":{"exec":{"command":["timeout","10","container_liveness_probe","ovs"]},"initialDelaySeconds":5,"timeoutSeconds":10,"periodSeconds":10,"failureThreshold":5},"volumeMounts":[{"name":"host-var-run-antrea","mountPath":"/var/run/openvswitch","subPath":"openvswitch"},{"name":"host-var-log-antrea","mountPath":"/var/log/openvswitch","subPath":"openvswitch"}]}],"volumes":[{"name":"host-var-run-antrea","hostPath":{"path":"/var/run/antrea","type":"DirectoryOrCreate"}},{"name":"host-var-log-antrea","hostPath":{"path":"/var/log/antrea","type":"DirectoryOrCreate"}}]}}}'
spec:
  selector:
    matchLabels:
      app: antrea
      component: antrea-ovs
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  minReadySeconds: 5
  template:
    metadata:
      labels:
        app: antrea
        component: antrea-ovs
    spec:
      automountServiceAccountToken: false
      hostNetwork: true
      priorityClassName: system-node-critical
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
      - key: CriticalAddonsOnly
        operator: Exists
      - effect: NoSchedule
        operator: Exists
      - effect: NoExecute
        operator: Exists
      containers:
      - name: antrea-ovs
        image: registry.example/antrea-py:0.2.0
        imagePullPolicy: IfNotPresent
        command:
        - start_ovs
        args:
        - --userspace
        - --log_file_max_size=100
        - --log_file_max_num=4
        resources:
          requests:
            cpu: 200m
            memory: 128Mi
        securityContext:
          privileged: true
        livenessProbe:
          exec:
            command:
            - timeout
            - '10'
            - container_liveness_probe
            - ovs
          initialDelaySeconds: 5
          timeoutSeconds: 10
          periodSeconds: 10
          failureThreshold: 5
        volumeMounts:
        - name: host-var-run-antrea
          mountPath: /var/run/openvswitch
          subPath: openvswitch
        - name: host-var-log-antrea
          mountPath: /var/log/openvswitch
          subPath: openvswitch
      volumes:
      - name: host-var-run-antrea
        hostPath:
          path: /var/run/antrea
          type: DirectoryOrCreate
      - name: host-var-log-antrea
        hostPath:
          path: /var/log/antrea
          type: DirectoryOrCreate

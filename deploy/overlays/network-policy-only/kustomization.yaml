# Another CNI plugin provides Pod networking, and Antrea only enforces policies. That plugin must be installed and use
# veth pairs. The last container chains Antrea after it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../base]
configMapGenerator:
  - name: antrea-config
    namespace: kube-system
    behavior: merge
    files: [antrea-agent.conf]
patches:
  - target: {kind: DaemonSet, name: antrea-agent}
    patch: |
      - op: add
        path: /spec/template/spec/initContainers/0/args
        value: [--chained]
      - op: add
        path: /spec/template/spec/containers/-
        value:
          name: install-cni-chaining
          imagePullPolicy: IfNotPresent
          command: [install_cni_chaining]
          args: [--monitor]
          env: [{name: CONFIG_FILE_MODE, value: "644"}]
          resources: {requests: {cpu: 10m}}
          securityContext: {capabilities: {drop: [ALL], add: [DAC_OVERRIDE]}}
          volumeMounts: [{name: host-cni-conf, mountPath: /host/etc/cni/net.d}]
      - op: copy # the image name set by base/kustomization.yaml
        from: /spec/template/spec/containers/0/image
        path: /spec/template/spec/containers/2/image

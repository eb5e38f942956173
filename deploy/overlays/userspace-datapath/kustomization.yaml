# For kernels without the openvswitch module: OVS forwards packets in userspace.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../base, ovs.yaml]
configMapGenerator:
  - name: antrea-config
    namespace: kube-system
    behavior: merge
    files: [antrea-agent.conf]
patches:
  - target: {kind: DaemonSet, name: antrea-agent}
    patch: |
      - op: add
        path: /spec/template/spec/initContainers/0/env/-
        value: {name: SKIP_LOADING_KERNEL_MODULES, value: "1"}
      # The Node is Ready once packets can cross its tunnels: the agent installs the CNI configuration then.
      - {op: add, path: /spec/template/spec/initContainers/0/args, value: [--when-ready]}
      - op: add
        path: /spec/template/spec/containers/0/volumeMounts/-
        value: {name: host-cni-conf, mountPath: /host/etc/cni/net.d}
      - {op: test, path: /spec/template/spec/containers/1/name, value: antrea-ovs}
      - {op: remove, path: /spec/template/spec/containers/1}

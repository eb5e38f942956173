# Tunnels between nodes are encrypted with WireGuard, which every node's kernel must support.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../base]
components: [../../components/pod-ranges]
configMapGenerator:
  - name: antrea-config
    namespace: kube-system
    behavior: merge
    files: [antrea-agent.conf]
patches:
  - target: {kind: DaemonSet, name: antrea-agent}
    patch: |
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: ANTREA_REQUIRE_ENCRYPTION, value: wireGuard}

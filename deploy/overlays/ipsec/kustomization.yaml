# Tunnels between nodes are encrypted with IPsec, under the key in the Secret antrea-ipsec. Create that first:
#   kubectl -n kube-system create secret generic antrea-ipsec --from-literal=psk="$(openssl rand -hex 32)"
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
    path: agent.yaml

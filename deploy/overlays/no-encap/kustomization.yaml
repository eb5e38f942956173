# Packets between nodes are routed, not tunnelled. Between subnets, the network needs routes to the Pod CIDRs. If it
# also routes external replies back to Pods, add noSNAT: true.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../base]
configMapGenerator:
  - name: antrea-config
    namespace: kube-system
    behavior: merge
    files: [antrea-agent.conf]

# Nodes advertise Service, Egress and Pod addresses with BGP; see docs/tasks/bgp.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../base]
components: [../../components/bgp-speaker]
configMapGenerator:
  - name: antrea-config
    namespace: kube-system
    behavior: merge
    files: [antrea-agent.conf]

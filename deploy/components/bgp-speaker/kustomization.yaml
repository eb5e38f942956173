# BIRD on every Node, and the agents' rights for BGP. Also turn on the BGPPolicy gate; see docs/tasks/bgp.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [access.yaml, speaker.yaml]

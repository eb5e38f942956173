# Keeps the protected nftables tables while an agent is down. Also set protectNFTables; see docs/operations/host-network.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [owner.yaml]

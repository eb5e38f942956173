# Lets agents read the cluster's Pod CIDRs. Used by the encryption overlays; see docs/tasks/encryption.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [access.yaml]

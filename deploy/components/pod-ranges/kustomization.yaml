# Part of the overlays that encrypt: agents may read the cluster's pod ranges; docs/encryption.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [access.yaml]

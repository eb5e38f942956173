# Adds the label antrea.io/metadata.name to each Namespace, for policies that select by it. Namespaces then cannot be
# created or changed while no controller runs. Enable it under `components:`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [webhook.yaml]

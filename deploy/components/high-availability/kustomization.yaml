# Three antrea-controllers on three nodes. Enable it under `components:`; see docs/operations/high-availability.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [disruption-budget.yaml]
patches:
  - path: controller.yaml

# Lets the controller remove the startup taint from Nodes. See docs/concepts/traffic-modes.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [access.yaml]

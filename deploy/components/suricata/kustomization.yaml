# Keeps Suricata running while an agent is down. Also turn on the L7NetworkPolicy gate; see docs/tasks/layer7.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [runner.yaml]

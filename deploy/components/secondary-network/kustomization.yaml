# The agents' permissions for secondary networks, and kubelet's socket for SR-IOV. See docs/tasks/secondary-networks.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [access.yaml]
patches:
  - target: {kind: DaemonSet, name: antrea-agent}
    path: agent.yaml

# Lets the controller write Pod CIDRs to Nodes. See docs/tasks/node-ipam.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [access.yaml]
patches:
  # On the userspace datapath, no Node is ready before the controller has given it a Pod CIDR.
  - target: {kind: Deployment, name: antrea-controller}
    patch: |
      - op: add
        path: /spec/template/spec/tolerations/-
        value: {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoSchedule}

# Lets the controller write Pod CIDRs to Nodes. See docs/node-ipam.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [access.yaml]

# Lets the controller assign Egress IPs to EC2 network interfaces. See docs/tasks/egress-aws.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [access.yaml]

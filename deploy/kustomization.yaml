# Everything that a cluster needs:  kubectl apply -k deploy/
# Each directory under overlays/ is a variant of this installation.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [base]

# The multi-cluster controller of a cluster that is both leader and member:  kubectl apply -k deploy/multicluster/both
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../openapi/multicluster/common
  - ../../../openapi/multicluster/leader
  - ../../../openapi/multicluster/member
  - ../../../openapi/multicluster/mcs
  - objects.yaml
images:
  - name: antrea-py
    newName: antrea-py
    newTag: latest

# The multi-cluster controller of a member:  kubectl apply -k deploy/multicluster/member
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../openapi/multicluster/common
  - ../../../openapi/multicluster/member
  - ../../../openapi/multicluster/mcs
  - objects.yaml
images:
  - name: antrea-py
    newName: antrea-py
    newTag: latest

# The multi-cluster controller of a leader:  kubectl apply -k deploy/multicluster/leader
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../openapi/multicluster/common
  - ../../../openapi/multicluster/leader
  - objects.yaml
images:
  - name: antrea-py
    newName: antrea-py
    newTag: latest

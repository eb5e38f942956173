# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- serviceexports.yaml
- serviceimports.yaml

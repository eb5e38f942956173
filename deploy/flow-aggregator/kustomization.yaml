# Adds the flow aggregator to an antrea-py installation:  kubectl apply -k deploy/flow-aggregator
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [access.yaml, service.yaml, deployment.yaml]
configMapGenerator:
  # The name is fixed, because users edit this object; the aggregator reloads it.
  - name: flow-aggregator-configmap
    namespace: flow-aggregator
    options: {disableNameSuffixHash: true, labels: {app: flow-aggregator}}
    files: [flow-aggregator.conf]
images:
  - name: antrea-py
    newName: antrea-py
    newTag: latest

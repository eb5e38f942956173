apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../openapi/crds
  - access-agent.yaml
  - access-antctl.yaml
  - access-controller.yaml
  - access-teams.yaml
  - agent-own-node.yaml
  - service.yaml
  - agent.yaml
  - controller.yaml
  - apiservices.yaml
  - webhooks.yaml
configMapGenerator:
  # The name is fixed, because users edit this object; a change needs a restart of the Pods:
  #   kubectl -n kube-system rollout restart deployment/antrea-controller daemonset/antrea-agent
  - name: antrea-config
    namespace: kube-system
    options: {disableNameSuffixHash: true, labels: {app: antrea}}
    files:
      - config/antrea-agent.conf
      - config/antrea-cni.conflist
      - config/antrea-controller.conf
images:
  - name: antrea-py
    newName: antrea-py
    newTag: latest

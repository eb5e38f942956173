# IPsec without a shared key: each node presents a certificate signed by antrea-controller.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../ipsec, access.yaml]
configMapGenerator:
  - name: antrea-config
    namespace: kube-system
    behavior: merge
    files: [antrea-agent.conf, antrea-controller.conf]

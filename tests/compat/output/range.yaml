apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: undeclared-ports, namespace: default}
spec:
  podSelector: {matchLabels: {app: db}}
  ingress: [{from: [{podSelector: {}}], ports: [{port: 8000, endPort: 8010}]}]

# Isolates the Pod of `kubectl run web`: no other Pod may connect to it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web}
spec:
  podSelector: {matchLabels: {run: web}}
  policyTypes: [Ingress]

apiVersion: reachability.antrea.io/v1alpha1
kind: LocalTraceflow
metadata: {name: client-to-web}
spec:
  source: {pod: client}
  destination: {pod: web}

apiVersion: v1
kind: Service
metadata: {name: flow-aggregator, namespace: flow-aggregator, labels: {app: flow-aggregator}}
spec:
  selector: {app: flow-aggregator}
  ports:
    - {name: ipfix-udp, port: 4739, protocol: UDP, targetPort: 4739}
    - {name: ipfix-tcp, port: 4739, protocol: TCP, targetPort: 4739}
    - {name: grpc, port: 14739, protocol: TCP, targetPort: 14739}
    - {name: flowstream-grpc, port: 14740, protocol: TCP, targetPort: 14740}
    - {name: api, port: 443, protocol: TCP, targetPort: 10348}
---
# The aggregator sets the caBundle. While it is down, antrea-controller changes spec.service to its own, because an
# unavailable APIService blocks the deletion of Namespaces.
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1alpha1.flow.antrea.io
  labels: {app: flow-aggregator}
  annotations: {flow.antrea.io/allow-stand-in: "true"}
spec:
  group: flow.antrea.io
  version: v1alpha1
  groupPriorityMinimum: 100
  versionPriority: 100
  service: {name: flow-aggregator, namespace: flow-aggregator, port: 443}

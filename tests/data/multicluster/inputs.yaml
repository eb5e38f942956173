# The objects from which upstream.json was recorded. The cluster is the leader `hub` and the member `east`.
{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {team: a}}}
---
apiVersion: v1
kind: Node
metadata: {name: node-1, annotations: {multicluster.antrea.io/gateway: "true"}}
spec: {podCIDR: 10.10.0.0/24}
status:
  addresses: [{type: InternalIP, address: 192.0.2.1}]
  conditions: [{type: Ready, status: "True"}]
---
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: shop, labels: {app: web, app.kubernetes.io/name: shop}}
spec: {nodeName: node-1, containers: [{name: main, image: web}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec:
  clusterIP: 10.96.0.80
  selector: {app: web}
  ports:
    - {name: http, port: 80, targetPort: 8080, appProtocol: http}
    - {name: dns, port: 53, protocol: UDP}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: web-1, namespace: shop, labels: {kubernetes.io/service-name: web}}
addressType: IPv4
ports: [{name: http, port: 8080, appProtocol: http}, {name: dns, port: 53, protocol: UDP}]
endpoints:
  - {addresses: [10.10.0.2], conditions: {ready: true}}
  - {addresses: [10.10.0.3], conditions: {ready: false}}
---
{apiVersion: multicluster.x-k8s.io/v1alpha1, kind: ServiceExport, metadata: {name: web, namespace: shop}}
---
{apiVersion: crd.antrea.io/v1beta1, kind: Tier, metadata: {name: securityops}, spec: {priority: 100}}
---
apiVersion: multicluster.crd.antrea.io/v1alpha1
kind: ResourceExport
metadata: {name: isolation, namespace: antrea-multicluster}
spec:
  kind: AntreaClusterNetworkPolicy
  name: isolate
  clusterNetworkPolicy:
    priority: 1
    tier: securityops
    appliedTo: [{namespaceSelector: {}}]
    ingress: [{name: own, action: Pass, enableLogging: false, from: [{namespaces: {match: Self}}]}]

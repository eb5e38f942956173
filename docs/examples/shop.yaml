# The Pods of docs/tasks/policies.md, for a lab only: there a Pod answers on the ports that it declares.
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: Namespace
metadata: {name: office}
---
apiVersion: v1
kind: Namespace
metadata: {name: monitoring}
---
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: shop, labels: {app: web}}
spec:
  containers: [{name: web, image: web, ports: [{containerPort: 80}, {name: metrics, containerPort: 9090}]}]
---
apiVersion: v1
kind: Pod
metadata: {name: db, namespace: shop, labels: {app: db}}
spec:
  containers: [{name: db, image: db, ports: [{containerPort: 5432}]}]
---
apiVersion: v1
kind: Pod
metadata: {name: client, namespace: office, labels: {app: client}}
spec:
  containers: [{name: client, image: client, ports: [{containerPort: 80}]}]
---
apiVersion: v1
kind: Pod
metadata: {name: prometheus, namespace: monitoring, labels: {app: prometheus}}
spec:
  containers: [{name: prometheus, image: prometheus, ports: [{containerPort: 9090}]}]
---
apiVersion: v1
kind: Pod
metadata: {name: dns, namespace: kube-system, labels: {k8s-app: kube-dns}}
spec:
  containers: [{name: dns, image: dns, ports: [{containerPort: 53}, {containerPort: 53, protocol: UDP}]}]

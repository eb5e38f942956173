# The API groups that antrea-controller serves. It sets the caBundle of each (label served-by).
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1beta2.controlplane.antrea.io
  labels: {app: antrea, served-by: antrea-controller}
spec:
  group: controlplane.antrea.io
  version: v1beta2
  groupPriorityMinimum: 100
  versionPriority: 100
  service: {name: antrea, namespace: kube-system, port: 443}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1beta1.system.antrea.io
  labels: {app: antrea, served-by: antrea-controller}
spec:
  group: system.antrea.io
  version: v1beta1
  groupPriorityMinimum: 100
  versionPriority: 100
  service: {name: antrea, namespace: kube-system, port: 443}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1alpha1.stats.antrea.io
  labels: {app: antrea, served-by: antrea-controller}
spec:
  group: stats.antrea.io
  version: v1alpha1
  groupPriorityMinimum: 100
  versionPriority: 100
  service: {name: antrea, namespace: kube-system, port: 443}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1alpha1.reachability.antrea.io
  labels: {app: antrea, served-by: antrea-controller}
spec:
  group: reachability.antrea.io
  version: v1alpha1
  groupPriorityMinimum: 100
  versionPriority: 100
  service: {name: antrea, namespace: kube-system, port: 443}

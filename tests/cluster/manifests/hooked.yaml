# Two servers on node-2. Jobs may reach db, which admits no other Pod, but not vault.
apiVersion: v1
kind: Namespace
metadata: {name: hooked}
---
apiVersion: v1
kind: Pod
metadata: {name: db, namespace: hooked, labels: {role: db}}
spec:
  nodeName: node-2
  terminationGracePeriodSeconds: 1
  containers:
    - name: web
      image: registry.k8s.io/e2e-test-images/agnhost:2.56
      args: [netexec, --http-port=8080]
      readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
---
apiVersion: v1
kind: Pod
metadata: {name: vault, namespace: hooked, labels: {role: vault}}
spec:
  nodeName: node-2
  terminationGracePeriodSeconds: 1
  containers:
    - name: web
      image: registry.k8s.io/e2e-test-images/agnhost:2.56
      args: [netexec, --http-port=8080]
      readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: db, namespace: hooked}
spec:
  podSelector: {matchLabels: {role: db}}
  ingress: [{from: [{podSelector: {matchLabels: {role: job}}}]}]
---
apiVersion: crd.antrea.io/v1beta1
kind: NetworkPolicy
metadata: {name: vault, namespace: hooked}
spec:
  priority: 5
  appliedTo: [{podSelector: {matchLabels: {role: vault}}}]
  ingress: [{action: Drop, from: [{podSelector: {matchLabels: {role: job}}}]}]

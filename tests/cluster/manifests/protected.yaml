# A client and a server on node-2, a layer 7 rule between them, and a policy for that Node.
apiVersion: v1
kind: Namespace
metadata: {name: protected}
---
apiVersion: v1
kind: Pod
metadata: {name: server, namespace: protected, labels: {role: server}}
spec:
  nodeName: node-2
  terminationGracePeriodSeconds: 1
  containers:
    - name: web
      image: ANTREA_IMAGE
      command: [python3, -m, http.server, --protocol=HTTP/1.1, --directory=/etc, "8080"]
      readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
---
apiVersion: v1
kind: Pod
metadata: {name: client, namespace: protected, labels: {role: client}}
spec:
  nodeName: node-2
  terminationGracePeriodSeconds: 1
  containers:
    - {name: client, image: ANTREA_IMAGE, command: [sleep, infinity]}
---
apiVersion: crd.antrea.io/v1beta1
kind: NetworkPolicy
metadata: {name: hostname-only, namespace: protected}
spec:
  priority: 5
  appliedTo: [{podSelector: {matchLabels: {role: server}}}]
  ingress:
    - action: Allow
      from: [{podSelector: {matchLabels: {role: client}}}]
      ports: [{protocol: TCP, port: 8080}]
      l7Protocols: [{http: {path: /hostname}}]
---
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: no-kubelet-from-node-1}
spec:
  priority: 5
  appliedTo: [{nodeSelector: {matchLabels: {kubernetes.io/hostname: node-2}}}]
  ingress:
    - action: Reject
      from: [{nodeSelector: {matchLabels: {kubernetes.io/hostname: node-1}}}]
      ports: [{protocol: TCP, port: 10250}]

# Two Pods of one node and a server on the other, which a policy opens for one of them.
apiVersion: v1
kind: Pod
metadata: {name: server, namespace: talk, labels: {role: server}}
spec:
  nodeName: node-2
  terminationGracePeriodSeconds: 1
  containers:
    - name: echo
      image: ANTREA_IMAGE
      command: [python3, /echo/echo.py, serve, "9000"]
      volumeMounts: [{name: echo, mountPath: /echo}]
  volumes: [{name: echo, configMap: {name: echo}}]
---
apiVersion: v1
kind: Pod
metadata: {name: friend, namespace: talk, labels: {role: friend}}
spec:
  nodeName: node-1
  terminationGracePeriodSeconds: 1
  containers:
    - name: echo
      image: ANTREA_IMAGE
      command: [python3, /echo/echo.py, serve, "9000"]
      volumeMounts: [{name: echo, mountPath: /echo}]
  volumes: [{name: echo, configMap: {name: echo}}]
---
apiVersion: v1
kind: Pod
metadata: {name: stranger, namespace: talk, labels: {role: stranger}}
spec:
  nodeName: node-1
  terminationGracePeriodSeconds: 1
  containers:
    - name: echo
      image: ANTREA_IMAGE
      command: [python3, /echo/echo.py, serve, "9000"]
      volumeMounts: [{name: echo, mountPath: /echo}]
  volumes: [{name: echo, configMap: {name: echo}}]
---
apiVersion: v1
kind: Service
metadata: {name: echo, namespace: talk}
spec:
  selector: {role: server}
  ports: [{name: tcp, port: 9000, protocol: TCP}, {name: udp, port: 9000, protocol: UDP}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: friends, namespace: talk}
spec:
  podSelector: {matchLabels: {role: server}}
  ingress: [{from: [{podSelector: {matchLabels: {role: friend}}}]}]

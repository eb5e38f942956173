# A web server on each Node with a Service and a host port, and a third that admits only web-1 and kubelet's probes.
apiVersion: v1
kind: List
items:
  - apiVersion: v1
    kind: Pod
    metadata: {name: web-1, labels: {name: web-1}}
    spec:
      nodeName: node-1
      terminationGracePeriodSeconds: 1
      containers:
        - &web
          name: web
          image: registry.example/busybox:1
          command: &httpd [/bin/busybox, httpd, -f, -p, "0.0.0.0:80", -h, /www]
          ports: [{containerPort: 80, hostPort: 8000}]
  - apiVersion: v1
    kind: Pod
    metadata: {name: web-2, labels: {name: web-2}}
    spec: {nodeName: node-2, terminationGracePeriodSeconds: 1, containers: [*web]}
  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: guarded}
    spec:
      podSelector: {matchLabels: {name: guarded}}
      ingress: [{from: [{podSelector: {matchLabels: {name: web-1}}}]}]
  - apiVersion: v1
    kind: Pod
    metadata: {name: guarded, labels: {name: guarded}}
    spec:
      nodeName: node-1
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: registry.example/busybox:1
          command: *httpd
          readinessProbe: {tcpSocket: {port: 80}, timeoutSeconds: 10}
  - apiVersion: v1
    kind: Service
    metadata: {name: web-1}
    spec: {type: NodePort, clusterIP: 10.96.0.21, selector: {name: web-1}, ports: [{port: 80, nodePort: 30001}]}
  - apiVersion: v1
    kind: Service
    metadata: {name: web-2}
    spec: {type: NodePort, clusterIP: 10.96.0.22, selector: {name: web-2}, ports: [{port: 80, nodePort: 30002}]}

apiVersion: apps/v1
kind: Deployment
metadata: {name: antrea-controller, namespace: kube-system}
spec:
  replicas: 3
  # Update one at a time without surge: with hostNetwork, each replica needs its own node.
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  template:
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {app: antrea, component: antrea-controller}}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector: {matchLabels: {app: antrea, component: antrea-controller}}
      containers:
        - name: antrea-controller
          # kube-apiserver may call any ready replica, so mark a hung one unready quickly.
          readinessProbe: {periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 2}

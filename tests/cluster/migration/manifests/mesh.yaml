apiVersion: apps/v1
kind: DaemonSet
metadata: {name: istio-cni-node, namespace: kube-system}
spec:
  selector: {matchLabels: {app: mesh}}
  template:
    metadata: {labels: {app: mesh}}
    spec:
      tolerations: [{operator: Exists}]
      containers:
        - name: install-cni
          image: $image
          command: [python3, /programs/mesh_installer.py]
          env: [{name: PLUGIN, value: $plugin}]
          readinessProbe: {exec: {command: [test, -e, /tmp/watched]}, periodSeconds: 3, timeoutSeconds: 20, failureThreshold: 1}
          volumeMounts:
            - {name: programs, mountPath: /programs}
            - {name: cni-plugin, mountPath: /opt/cni/bin}
            - {name: cni, mountPath: /etc/cni/net.d}
      volumes:
        - {name: programs, hostPath: {path: $programs}}
        - {name: cni-plugin, hostPath: {path: /opt/cni/bin}}
        - {name: cni, hostPath: {path: /etc/cni/net.d}}

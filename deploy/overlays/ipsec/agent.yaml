# Optional, so that an agent without the Secret starts, blocks the tunnels and reports the missing key.
- op: add
  path: /spec/template/spec/containers/0/env/-
  value: {name: ANTREA_IPSEC_PSK, valueFrom: {secretKeyRef: {name: antrea-ipsec, key: psk, optional: true}}}
- op: add
  path: /spec/template/spec/containers/-
  value:
    name: antrea-ipsec
    image: antrea-py:latest
    imagePullPolicy: IfNotPresent
    terminationMessagePolicy: FallbackToLogsOnError
    command: [start_ovs_ipsec]
    resources: {requests: {cpu: 50m}}
    securityContext:
      capabilities: {drop: [ALL], add: [NET_ADMIN, NET_BIND_SERVICE, SETGID]}
    startupProbe:
      exec: {command: [timeout, "10", container_liveness_probe, ovs-ipsec]}
      timeoutSeconds: 10
      periodSeconds: 5
      failureThreshold: 120
    livenessProbe:
      exec: {command: [timeout, "10", container_liveness_probe, ovs-ipsec]}
      initialDelaySeconds: 5
      timeoutSeconds: 10
      periodSeconds: 10
      failureThreshold: 5
    volumeMounts:
      - {name: host-var-run-antrea, mountPath: /var/run/openvswitch, subPath: openvswitch}
- op: add
  path: /spec/template/spec/containers/0/env/-
  value: {name: ANTREA_REQUIRE_ENCRYPTION, value: ipsec}

# leader, member or both. Install a member into the Namespace that the agents use, normally kube-system.
role: member
# For the role `both`: the Namespace that holds the members' exports. The chart creates it.
leaderNamespace: antrea-multicluster

image:
  repository: antrea-py
  tag: "" # default: the chart's appVersion
  pullPolicy: IfNotPresent
imagePullSecrets: []
crds:
  install: true # except those that another release or Multi-Cluster Services implementation has installed

# The controller's settings: see docs/reference/configuration/antrea-mc-controller.md.
serviceCIDR: ""
podCIDRs: []
allowedPeerCIDRs: []
gatewayIPPrecedence: private
endpointIPType: ClusterIP
enableStretchedNetworkPolicy: false
health:
  healthProbeBindAddress: ":8080"
metrics:
  bindAddress: "0"
webhook:
  port: 9443
leaderElection:
  leaseDuration: 3s

monitoring:
  # A PodMonitor for the Prometheus Operator. It needs metrics.bindAddress: see docs/operations/monitoring.md.
  podMonitor: {enable: false, labels: {}, interval: ""}

hostNetwork: true
priorityClassName: ""
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{key: node-role.kubernetes.io/control-plane, effect: NoSchedule}]
affinity: {}
resources: {requests: {cpu: 100m, memory: 100Mi}}

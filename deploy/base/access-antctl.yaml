# Permissions for running antctl in your own Pod.
apiVersion: v1
kind: ServiceAccount
metadata: {name: antctl, namespace: kube-system, labels: {app: antrea}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: antctl, labels: {app: antrea}}
rules:
  - {apiGroups: [controlplane.antrea.io], resources: [networkpolicies, appliedtogroups, addressgroups], verbs: [get, list]}
  - {apiGroups: [controlplane.antrea.io], resources: [networkpolicyevaluation], verbs: [create]}
  - {apiGroups: [reachability.antrea.io], resources: [connectionreviews], verbs: [create]}
  - {apiGroups: [reachability.antrea.io], resources: [stagedpolicies, stagedclusterpolicies, clusternetworkpolicystats], verbs: [get, list]}
  - {apiGroups: [stats.antrea.io], resources: [networkpolicystats, antreaclusternetworkpolicystats, antreanetworkpolicystats], verbs: [get, list]}
  - {apiGroups: [system.antrea.io], resources: [controllerinfos, controllerinfos/featuregates], verbs: [get]}
  - {apiGroups: [system.antrea.io], resources: [supportbundles], verbs: [create, get]}
  - {apiGroups: [system.antrea.io], resources: [supportbundles/download], verbs: [get]}
  # Non-resource paths of the agent and controller APIs.
  - nonResourceURLs:
      - /agentinfo
      - /addressgroups
      - /appliedtogroups
      - /loglevel
      - /networkpolicies
      - /ovsflows
      - /ovstracing
      - /podinterfaces
      - /podmulticaststats
      - /featuregates
      - /serviceexternalip
      - /memberlist
      - /bgppolicy
      - /bgppeers
      - /bgproutes
      - /fqdncache
      - /metrics
      - /debug/pprof
      - /debug/pprof/*
    verbs: [get]
  # Find the servers and verify their certificates.
  - {apiGroups: [crd.antrea.io], resources: [antreacontrollerinfos, antreaagentinfos], verbs: [get, list]}
  - {apiGroups: [""], resources: [nodes], verbs: [get, list]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [antrea-config, antrea-ca], verbs: [get]}
  # Resolve the arguments of antctl explain, and read the objects that affect connectivity for antctl what-if.
  - {apiGroups: [""], resources: [pods, services], verbs: [get]}
  - {apiGroups: [""], resources: [namespaces, services], verbs: [list]}
  - {apiGroups: [apps], resources: [deployments], verbs: [get]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list]}
  - {apiGroups: [apps], resources: [statefulsets], verbs: [list]}
  - {apiGroups: [batch], resources: [jobs, cronjobs], verbs: [list]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list]}
  - {apiGroups: [crd.antrea.io], resources: [clusternetworkpolicies, networkpolicies, tiers, clustergroups, groups, externalentities], verbs: [list]}
  - {apiGroups: [crd.antrea.io], resources: [externalnodes, externalentities], verbs: [get]}
  - {apiGroups: [policy.networking.k8s.io], resources: [clusternetworkpolicies, adminnetworkpolicies, baselineadminnetworkpolicies], verbs: [list]}
  # antctl status.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [antrea-migration], verbs: [get]}
  - {apiGroups: [apps], resources: [daemonsets], verbs: [get]}
  - {apiGroups: [apiregistration.k8s.io], resources: [apiservices], verbs: [list]}
  - {apiGroups: [reachability.antrea.io], resources: [policystates], verbs: [watch]}
  - {apiGroups: [flow.antrea.io], resources: [flowaggregatorinfos], verbs: [get]}
  - {apiGroups: [multicluster.crd.antrea.io], resources: [clustersets], verbs: [list]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [antrea-mc-controller], verbs: [get]}
  - {apiGroups: [crd.antrea.io], resources: [externalnodes], verbs: [list]}
  # List workloads for antctl supportbundle. The DaemonSet also identifies Antrea's Namespace.
  - {apiGroups: [apps], resources: [daemonsets, deployments, replicasets], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: antctl, labels: {app: antrea}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: antctl}
subjects: [{kind: ServiceAccount, name: antctl, namespace: kube-system}]

# Each denied path in workload.py is denied by exactly one of these objects.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web}
spec:
  podSelector: {matchLabels: {name: web}}
  ingress: [{ports: [{port: 80}]}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: staged, annotations: {policy.antrea.io/enforcement: audit}}
spec:
  podSelector: {matchLabels: {name: db}}
  policyTypes: [Ingress]
---
apiVersion: crd.antrea.io/v1beta1
kind: Tier
metadata: {name: chaos}
spec: {priority: 120}
---
apiVersion: crd.antrea.io/v1beta1
kind: ClusterGroup
metadata: {name: clients}
spec: {podSelector: {matchLabels: {role: client}}}
---
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: db}
spec:
  tier: chaos
  priority: 5
  appliedTo: [{podSelector: {matchLabels: {name: db}}}]
  ingress:
    - action: Drop
      from: [{group: clients}]
      ports: [{protocol: TCP, port: 81}, {protocol: UDP, port: 81}]
      enableLogging: true
---
apiVersion: crd.antrea.io/v1beta1
kind: NetworkPolicy
metadata: {name: clients}
spec:
  priority: 5
  appliedTo: [{podSelector: {matchLabels: {role: client}}}]
  egress: [{action: Reject, ports: [{protocol: TCP, port: 82}, {protocol: UDP, port: 82}]}]
---
apiVersion: policy.networking.k8s.io/v1alpha1
kind: AdminNetworkPolicy
metadata: {name: admin}
spec:
  priority: 5
  subject: {namespaces: {}}
  ingress:
    - action: Deny
      from: [{namespaces: {}}]
      ports: [{portNumber: {protocol: TCP, port: 83}}, {portNumber: {protocol: UDP, port: 83}}]
---
apiVersion: policy.networking.k8s.io/v1alpha1
kind: BaselineAdminNetworkPolicy
metadata: {name: default}
spec:
  subject: {namespaces: {}}
  egress:
    - action: Deny
      to: [{namespaces: {}}]
      ports: [{portNumber: {protocol: TCP, port: 84}}, {portNumber: {protocol: UDP, port: 84}}]
---
apiVersion: policy.networking.k8s.io/v1alpha2
kind: ClusterNetworkPolicy
metadata: {name: cluster}
spec:
  tier: Admin
  priority: 6
  subject: {namespaces: {}}
  ingress:
    - action: Deny
      from: [{namespaces: {}}]
      protocols: [{tcp: {destinationPort: {number: 85}}}, {udp: {destinationPort: {number: 85}}}]
---
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: nodes}
spec:
  priority: 6
  appliedTo: [{nodeSelector: {}}]
  ingress: [{action: Drop, ports: [{protocol: TCP, port: 86}, {protocol: UDP, port: 86}]}]
---
apiVersion: crd.antrea.io/v1beta1
kind: NetworkPolicy
metadata: {name: fqdn}
spec:
  priority: 6
  appliedTo: [{podSelector: {matchLabels: {name: crawler}}}]
  egress:
    - {action: Allow, ports: [{protocol: UDP, port: 53}]}
    - {action: Allow, to: [{fqdn: "*.chaos.test"}]}
    - {action: Drop}
---
apiVersion: crd.antrea.io/v1beta1
kind: NetworkPolicy
metadata: {name: layer7}
spec:
  priority: 7
  appliedTo: [{podSelector: {matchLabels: {name: api}}}]
  ingress:
    - action: Allow
      ports: [{protocol: TCP, port: 80}]
      l7Protocols: [{http: {method: GET, path: /public}}]
---
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: multicast}
spec:
  priority: 7
  appliedTo: [{podSelector: {matchLabels: {name: client}}}]
  egress: [{action: Drop, to: [{ipBlock: {cidr: 239.1.1.2/32}}]}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: files}
spec:
  podSelector: {matchLabels: {name: files}}
  ingress: [{ports: [{port: 80}]}]
---
apiVersion: crd.antrea.io/v1beta1
kind: ExternalIPPool
metadata: {name: no-nodes}
spec:
  ipRanges: [{start: 172.31.0.140, end: 172.31.0.140}]
  nodeSelector: {matchLabels: {rack: b}}
---
apiVersion: crd.antrea.io/v1beta1
kind: Egress
metadata: {name: unassigned}
spec:
  appliedTo: {podSelector: {matchLabels: {name: db}}}
  externalIPPool: no-nodes
  strictEnforcement: true

# Objects in addition to those of the chaos run. A repeated kind and name is another version of that object.
apiVersion: v1
kind: Service
metadata: {name: web, annotations: {service.antrea.io/external-ip-pool: pool}}
spec:
  type: LoadBalancer
  clusterIP: 10.96.0.80
  selector: {role: client}
  sessionAffinity: ClientIP
  loadBalancerIP: 172.31.0.110
  loadBalancerSourceRanges: [172.31.0.0/24]
  ports: [{name: open, port: 80, nodePort: 30081}]
---
apiVersion: v1
kind: Service
metadata: {name: advertised}
spec: {externalIPs: [198.18.0.81], selector: {name: db}, ports: [{port: 53, protocol: UDP}]}
---
apiVersion: v1
kind: Service
metadata: {name: local, annotations: {nodeportlocal.antrea.io/enabled: "true"}}
spec: {ipFamilyPolicy: PreferDualStack, selector: {role: client}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: local}
spec: {ipFamilyPolicy: PreferDualStack, internalTrafficPolicy: Local, selector: {name: web}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web}
spec:
  podSelector: {}
  ingress: [{from: [{podSelector: {matchLabels: {role: client}}}], ports: [{port: 80, endPort: 90}]}]
  egress: [{to: [{ipBlock: {cidr: 172.31.0.0/24, except: [172.31.0.64/26]}}]}]
---
apiVersion: crd.antrea.io/v1beta1
kind: ClusterGroup
metadata: {name: clients}
spec: {serviceReference: {namespace: default, name: web}}
---
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: db}
spec:
  priority: 5.001
  appliedTo: [{podSelector: {}}]
  egress:
    - {action: Allow, toServices: [{namespace: default, name: web}]}
    - {action: Pass, to: [{nodeSelector: {matchLabels: {rack: a}}}]}
---
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: nodes}
spec:
  priority: 6
  appliedTo: [{nodeSelector: {matchLabels: {rack: a}}}]
  egress: [{action: Reject, to: [{nodeSelector: {}}], ports: [{port: 87}]}]
---
apiVersion: crd.antrea.io/v1beta1
kind: NetworkPolicy
metadata: {name: layer7}
spec:
  priority: 7
  appliedTo: [{podSelector: {matchLabels: {name: web}}}]
  egress: [{action: Allow, l7Protocols: [{tls: {sni: example.test}}]}]
---
apiVersion: crd.antrea.io/v1beta1
kind: ExternalIPPool
metadata: {name: pool}
spec:
  ipRanges: [{start: 172.31.0.100, end: 172.31.0.120}]
  nodeSelector: {matchLabels: {rack: a}}
---
apiVersion: crd.antrea.io/v1beta1
kind: Egress
metadata: {name: billing}
spec:
  appliedTo: {podSelector: {matchLabels: {role: client}}}
  externalIPPool: pool
  egressIP: 172.31.0.101
  bandwidth: {rate: 10M, burst: 20M}
---
apiVersion: crd.antrea.io/v1beta1
kind: ExternalIPPool
metadata: {name: subnet}
spec:
  ipRanges: [{start: 198.19.5.10, end: 198.19.5.20}]
  subnetInfo: {gateway: 198.19.5.1, prefixLength: 24}
  nodeSelector: {matchLabels: {kubernetes.io/hostname: node-2}}
---
apiVersion: crd.antrea.io/v1beta1
kind: Egress
metadata: {name: web}
spec: {appliedTo: {podSelector: {matchLabels: {name: web}}}, externalIPPool: subnet, egressIP: 198.19.5.10}
---
apiVersion: crd.antrea.io/v1beta1
kind: ExternalIPPool
metadata: {name: shop}
spec:
  ipRanges: [{start: 172.31.0.130, end: 172.31.0.139}]
  nodeSelector: {matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}
---
apiVersion: crd.antrea.io/v1beta1
kind: Egress
metadata: {name: shop}
spec:
  appliedTo: {podSelector: {matchExpressions: [{key: name, operator: Exists}]}}
  externalIPPools: [shop, pool, shop]
  egressIPs: [172.31.0.132, 172.31.0.102, 172.31.0.130]
  destinations: [{cidr: 172.31.0.0/16}]
  bandwidth: {rate: 10M, burst: 20M}
---
apiVersion: crd.antrea.io/v1beta1
kind: Egress
metadata: {name: partner}
spec:
  appliedTo: {podSelector: {matchExpressions: [{key: name, operator: Exists}]}}
  externalIPPools: [shop, shop]
  egressIPs: [172.31.0.139, 172.31.0.138]
  destinations: [{cidr: 172.31.0.192/26, except: [172.31.0.224/28]}, {cidr: "2001:db8::/32"}]
  strictEnforcement: true
---
apiVersion: crd.antrea.io/v1alpha1
kind: BGPPolicy
metadata: {name: rack}
spec:
  nodeSelector: {}
  localASN: 64512
  listenPort: 1179
  advertisements: {egress: {}}
  bgpPeers: [{address: 172.31.0.254, asn: 65000}]
---
apiVersion: crd.antrea.io/v1alpha2
kind: TrafficControl
metadata: {name: mirror}
spec:
  appliedTo: {podSelector: {matchLabels: {role: client}}}
  direction: Ingress
  action: Redirect
  targetPort: {ovsInternal: {name: target0}}
  returnPort: {ovsInternal: {name: return0}}
---
apiVersion: crd.antrea.io/v1alpha1
kind: AntreaNodeConfig
metadata: {name: all-nodes}
spec:
  nodeSelector: {}
  secondaryNetwork: {ovsBridges: [{bridgeName: br-secondary}]}
---
apiVersion: crd.antrea.io/v1alpha1
kind: FlowExporterDestination
metadata: {name: collector}
spec: {address: "172.31.0.254:4739", protocol: {ipfix: {transport: udp}}}
---
apiVersion: multicluster.crd.antrea.io/v1alpha1
kind: Gateway
metadata: {name: node-1, namespace: kube-system}
gatewayIP: 172.31.0.1
internalIP: 172.31.0.1
serviceCIDR: 10.96.0.0/16
---
apiVersion: multicluster.crd.antrea.io/v1alpha1
kind: Gateway
metadata: {name: node-2, namespace: kube-system}
gatewayIP: 172.31.0.2
internalIP: 172.31.0.2
serviceCIDR: 10.96.0.0/16
---
apiVersion: multicluster.crd.antrea.io/v1alpha1
kind: ClusterInfoImport
metadata: {name: east, namespace: kube-system}
spec: {clusterID: east, serviceCIDR: 10.120.0.0/16, gatewayInfos: [{gatewayIP: 172.31.0.253}]}
---
apiVersion: multicluster.crd.antrea.io/v1alpha1
kind: ClusterInfoImport
metadata: {name: east, namespace: kube-system}
spec: {clusterID: east, serviceCIDR: 10.121.0.0/16, gatewayInfos: [{gatewayIP: 172.31.0.252}]}
---
apiVersion: multicluster.crd.antrea.io/v1alpha1
kind: LabelIdentity
metadata: {name: "7a739042886b49cf"}
spec: {id: 7, label: "ns:kubernetes.io/metadata.name=default&pod:name=web"}
---
apiVersion: crd.antrea.io/v1beta1
kind: Traceflow
metadata: {name: web}
spec: {destination: {namespace: default, pod: web}, liveTraffic: true, packet: {transportHeader: {tcp: {dstPort: 9}}}, timeout: 2}
---
apiVersion: crd.antrea.io/v1alpha1
kind: PacketCapture
metadata: {name: web}
spec: {destination: {pod: {namespace: default, name: web}}, captureConfig: {firstN: {number: 1}}, timeout: 2}

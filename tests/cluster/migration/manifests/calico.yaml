# Some of Calico's names, for a routed network with its own address blocks. They overlap the Nodes' Pod CIDRs, and
# their routes are more specific. One of its iptables chains drops the packets of any other plugin's Pods.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: globalnetworkpolicies.crd.projectcalico.org}
spec:
  group: crd.projectcalico.org
  scope: Cluster
  names: {kind: GlobalNetworkPolicy, plural: globalnetworkpolicies}
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ippools.crd.projectcalico.org}
spec:
  group: crd.projectcalico.org
  scope: Cluster
  names: {kind: IPPool, plural: ippools}
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: calico-node, namespace: kube-system}
spec:
  selector: {matchLabels: {k8s-app: calico-node}}
  template:
    metadata: {labels: {k8s-app: calico-node}}
    spec:
      hostNetwork: true
      terminationGracePeriodSeconds: 0
      tolerations: [{operator: Exists}]
      containers:
        - name: calico-node
          image: $image
          securityContext: {privileged: true}
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          volumeMounts: [{name: cni-net-dir, mountPath: /host/etc/cni/net.d}]
          readinessProbe: {exec: {command: [test, -e, /ready]}, periodSeconds: 2}
          command:
            - sh
            - -ec
            - |
              own=${NODE_NAME#node-}
              sysctl -qw net.ipv4.ip_forward=1
              for peer in $(seq $nodes); do
                if [ $peer = $own ]; then ip route replace blackhole 10.10.0.$((peer * 64))/26 proto bird
                else ip route replace 10.10.0.$((peer * 64))/26 via $prefix.$((10 + peer)) proto bird; fi
              done
              for block in 0 1 2; do ip route replace blackhole 10.10.$block.0/27 proto bird; done
              if iptables -N cali-FORWARD; then
                iptables -A cali-FORWARD -i antrea-gw0 -j DROP
                iptables -I FORWARD -j cali-FORWARD
                iptables -t nat -N cali-nat-outgoing
                iptables -t nat -A cali-nat-outgoing -s 10.10.0.0/16 ! -d 10.10.0.0/16 -j MASQUERADE
                iptables -t nat -I POSTROUTING -j cali-nat-outgoing
              fi
              cat >/host/etc/cni/net.d/10-calico.conflist <<END
              {"name": "k8s-pod-network", "cniVersion": "0.3.1", "plugins": [{"type": "ptp", "ipam":
                {"type": "host-local", "subnet": "10.10.0.$((own * 64))/26", "routes": [{"dst": "0.0.0.0/0"}]}}]}
              END
              touch /ready
              exec sleep infinity
      volumes: [{name: cni-net-dir, hostPath: {path: /etc/cni/net.d}}]

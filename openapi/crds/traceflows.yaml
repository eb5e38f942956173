# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: traceflows.crd.antrea.io
  labels:
    app: antrea
spec:
  group: crd.antrea.io
  scope: Cluster
  names:
    kind: Traceflow
    plural: traceflows
    singular: traceflow
    shortNames:
    - tf
  versions:
  - name: v1beta1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: A request to trace a packet through the network.
        type: object
        required:
        - spec
        properties:
          spec:
            description: The desired state.
            type: object
            properties:
              source:
                description: Source of the packet. An injected packet needs `namespace` and `pod`, and the Pod cannot
                  use `hostNetwork`. `ip` is only for live traffic.
                type: object
                properties:
                  pod:
                    description: Name of the Pod.
                    type: string
                  namespace:
                    description: Namespace of the Pod.
                    type: string
                  ip:
                    description: IP address, instead of a name.
                    type: string
                    oneOf:
                    - format: ipv4
                    - format: ipv6
              destination:
                description: 'Destination of the packet: `ip`, or `namespace` with `pod` or `service`. Required
                  for an injected packet.'
                type: object
                properties:
                  pod:
                    description: Name of the Pod.
                    type: string
                  namespace:
                    description: Namespace of the Pod or Service.
                    type: string
                  service:
                    description: Name of the Service.
                    type: string
                  ip:
                    description: IP address, instead of a name.
                    type: string
                    oneOf:
                    - format: ipv4
                    - format: ipv6
              packet:
                description: 'Headers of the injected packet, or a filter for live traffic. Set `ipv6Header: {}`
                  for IPv6. By default, an injected packet is an ICMP echo request, or goes to a Service''s first
                  port.'
                type: object
                properties:
                  ipHeader:
                    description: IPv4 header.
                    type: object
                    properties:
                      protocol:
                        description: IP protocol number. `transportHeader` takes precedence.
                        type: integer
                        minimum: 0
                        maximum: 255
                      ttl:
                        description: 'Time to live. Default for an injected packet: 64.'
                        type: integer
                        minimum: 0
                        maximum: 255
                      flags:
                        description: IP flags; 2 is Don't Fragment.
                        type: integer
                        minimum: 0
                        maximum: 7
                  ipv6Header:
                    description: IPv6 header.
                    type: object
                    properties:
                      nextHeader:
                        description: IP protocol number. `transportHeader` takes precedence.
                        type: integer
                        minimum: 0
                        maximum: 65535
                      hopLimit:
                        description: 'Hop limit. Default for an injected packet: 64.'
                        type: integer
                        minimum: 0
                        maximum: 65535
                  transportHeader:
                    description: Transport header. If several are set, `tcp` takes precedence, then `udp`.
                    type: object
                    properties:
                      icmp:
                        description: ICMP or ICMPv6 echo request.
                        type: object
                        properties:
                          id:
                            description: Identifier of an echo request.
                            type: integer
                            minimum: 0
                            maximum: 65535
                          sequence:
                            description: Sequence number of an echo request.
                            type: integer
                            minimum: 0
                            maximum: 65535
                      udp:
                        description: UDP header.
                        type: object
                        properties:
                          srcPort:
                            description: UDP source port.
                            type: integer
                            minimum: 1
                            maximum: 65535
                          dstPort:
                            description: UDP destination port.
                            type: integer
                            minimum: 1
                            maximum: 65535
                      tcp:
                        description: TCP header.
                        type: object
                        properties:
                          srcPort:
                            description: TCP source port.
                            type: integer
                            minimum: 1
                            maximum: 65535
                          dstPort:
                            description: TCP destination port.
                            type: integer
                            minimum: 1
                            maximum: 65535
                          flags:
                            description: 'TCP flags. Default for an injected packet: 2 (SYN).'
                            type: integer
                            minimum: 0
                            maximum: 255
              liveTraffic:
                description: 'Traces the next matching connection instead of injecting a packet. The source or the
                  destination must be a Pod. Default: `false`.'
                type: boolean
              droppedOnly:
                description: 'With `liveTraffic`, traces only a dropped packet. Default: `false`.'
                type: boolean
              timeout:
                description: 'Seconds until the trace fails. Default: 20.'
                type: integer
                minimum: 1
                maximum: 300
          status:
            description: The trace's progress and results.
            type: object
            properties:
              phase:
                description: '`Running`, `Succeeded` or `Failed`; empty before the start. `Succeeded` means that
                  the trace is complete, not that the packet arrived.'
                type: string
              reason:
                description: The packet's outcome, or why the trace is waiting or has failed.
                type: string
              startTime:
                description: When the trace started.
                type: string
              dataplaneTag:
                description: DSCP value that marks the traced packet.
                type: integer
              results:
                description: What each Node observed.
                type: array
                items:
                  description: The observations of one Node.
                  type: object
                  properties:
                    node:
                      description: Name of the Node.
                      type: string
                    role:
                      description: '`Sender` or `Receiver`.'
                      type: string
                    timestamp:
                      description: Time of the observations, in Unix seconds.
                      type: integer
                    observations:
                      description: The packet's steps on the Node, in order.
                      type: array
                      items:
                        description: One step.
                        type: object
                        properties:
                          component:
                            description: 'Component that handled the packet: SpoofGuard, LB, NetworkPolicy, Forwarding
                              or Egress.'
                            type: string
                          componentInfo:
                            description: Part of the component, such as an OpenFlow table.
                            type: string
                          action:
                            description: 'Action taken: Delivered, Received, Forwarded, Dropped, Rejected, ForwardedOutOfNetwork,
                              MarkedForSNAT, ForwardedToEgressNode.'
                            type: string
                          pod:
                            description: Pod that the packet was load-balanced or delivered to.
                            type: string
                          dstMAC:
                            description: Unused.
                            type: string
                          networkPolicy:
                            description: Policy that decided.
                            type: string
                          networkPolicyRule:
                            description: Rule of the policy that decided.
                            type: string
                          translatedSrcIP:
                            description: Source address after translation.
                            type: string
                          translatedDstIP:
                            description: Destination address after translation.
                            type: string
                          tunnelDstIP:
                            description: Remote address of the tunnel.
                            type: string
                          egressIP:
                            description: Egress IP that becomes the packet's source.
                            type: string
                          egress:
                            description: Egress that applies.
                            type: string
                          egressNode:
                            description: Node that has the address of the Egress.
                            type: string
                          srcPodIP:
                            description: Address of the Pod that sent the packet.
                            type: string
                          ttl:
                            description: Unused.
                            type: integer
                            minimum: 0
                            maximum: 255
                          details:
                            description: Values for fields that upstream Antrea leaves empty in this step.
                            type: object
                            properties:
                              pod:
                                description: Pod that the packet was load-balanced or delivered to.
                                type: string
                              networkPolicy:
                                description: Policy that decided.
                                type: string
                              networkPolicyRule:
                                description: Rule of the policy that decided.
                                type: string
                              egress:
                                description: Egress that applies.
                                type: string
                              egressNode:
                                description: Node that has the address of the Egress.
                                type: string
              capturedPacket:
                description: Headers of the traced packet, with `liveTraffic`.
                type: object
                properties:
                  srcIP:
                    description: Source address.
                    type: string
                  dstIP:
                    description: Destination address.
                    type: string
                  length:
                    description: Length of the packet in bytes.
                    type: integer
                    minimum: 0
                    maximum: 65535
                  ipHeader:
                    description: IPv4 header.
                    type: object
                    properties:
                      protocol:
                        description: IP protocol number. `transportHeader` takes precedence.
                        type: integer
                        minimum: 0
                        maximum: 255
                      ttl:
                        description: 'Time to live. Default for an injected packet: 64.'
                        type: integer
                        minimum: 0
                        maximum: 255
                      flags:
                        description: IP flags; 2 is Don't Fragment.
                        type: integer
                        minimum: 0
                        maximum: 7
                  ipv6Header:
                    description: IPv6 header.
                    type: object
                    properties:
                      nextHeader:
                        description: IP protocol number. `transportHeader` takes precedence.
                        type: integer
                        minimum: 0
                        maximum: 65535
                      hopLimit:
                        description: 'Hop limit. Default for an injected packet: 64.'
                        type: integer
                        minimum: 0
                        maximum: 65535
                  transportHeader:
                    description: Transport header. If several are set, `tcp` takes precedence, then `udp`.
                    type: object
                    properties:
                      icmp:
                        description: ICMP or ICMPv6 echo request.
                        type: object
                        properties:
                          id:
                            description: Identifier of an echo request.
                            type: integer
                            minimum: 0
                            maximum: 65535
                          sequence:
                            description: Sequence number of an echo request.
                            type: integer
                            minimum: 0
                            maximum: 65535
                      udp:
                        description: UDP header.
                        type: object
                        properties:
                          srcPort:
                            description: UDP source port.
                            type: integer
                            minimum: 1
                            maximum: 65535
                          dstPort:
                            description: UDP destination port.
                            type: integer
                            minimum: 1
                            maximum: 65535
                      tcp:
                        description: TCP header.
                        type: object
                        properties:
                          srcPort:
                            description: TCP source port.
                            type: integer
                            minimum: 1
                            maximum: 65535
                          dstPort:
                            description: TCP destination port.
                            type: integer
                            minimum: 1
                            maximum: 65535
                          flags:
                            description: 'TCP flags. Default for an injected packet: 2 (SYN).'
                            type: integer
                            minimum: 0
                            maximum: 255
    additionalPrinterColumns:
    - name: Phase
      type: string
      jsonPath: .status.phase
    - name: Source-Pod
      type: string
      priority: 10
      jsonPath: .spec.source.pod
    - name: Destination-Pod
      type: string
      priority: 10
      jsonPath: .spec.destination.pod
    - name: Destination-IP
      type: string
      priority: 10
      jsonPath: .spec.destination.ip
    - name: Live-Traffic
      type: boolean
      priority: 10
      jsonPath: .spec.liveTraffic
    - name: Dropped-Only
      type: boolean
      priority: 10
      jsonPath: .spec.droppedOnly
    - name: Timeout
      type: integer
      priority: 10
      jsonPath: .spec.timeout
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    subresources:
      status: {}

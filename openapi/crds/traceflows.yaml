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
                description: Sender of the packet.
                type: object
                properties:
                  pod:
                    description: Name of the Pod.
                    type: string
                  namespace:
                    description: Namespace of the Pod.
                    type: string
                  ip:
                    description: Address.
                    type: string
                    oneOf:
                    - format: ipv4
                    - format: ipv6
              destination:
                description: Receiver of the packet.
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
                    description: Address.
                    type: string
                    oneOf:
                    - format: ipv4
                    - format: ipv6
              packet:
                description: Headers of the packet.
                type: object
                properties:
                  ipHeader:
                    description: IPv4 header.
                    type: object
                    properties:
                      protocol:
                        description: Protocol number.
                        type: integer
                        minimum: 0
                        maximum: 255
                      ttl:
                        description: Time to live.
                        type: integer
                        minimum: 0
                        maximum: 255
                      flags:
                        description: Flags.
                        type: integer
                        minimum: 0
                        maximum: 7
                  ipv6Header:
                    description: IPv6 header.
                    type: object
                    properties:
                      nextHeader:
                        description: Number of the next header.
                        type: integer
                        minimum: 0
                        maximum: 65535
                      hopLimit:
                        description: Hop limit.
                        type: integer
                        minimum: 0
                        maximum: 65535
                  transportHeader:
                    description: Header of the transport protocol.
                    type: object
                    properties:
                      icmp:
                        description: ICMP.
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
                        description: UDP.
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
                        description: TCP.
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
                            description: TCP flags; 2 is SYN.
                            type: integer
                            minimum: 0
                            maximum: 255
              liveTraffic:
                description: Trace the first matching packet of real traffic, and send none.
                type: boolean
              droppedOnly:
                description: Trace live traffic only if it is dropped.
                type: boolean
              timeout:
                description: Seconds until the trace fails; 20 if absent.
                type: integer
                minimum: 1
                maximum: 300
          status:
            description: The trace's progress and results.
            type: object
            properties:
              phase:
                description: Empty, Running, Succeeded or Failed.
                type: string
              reason:
                description: Why it failed.
                type: string
              startTime:
                description: When it began.
                type: string
              dataplaneTag:
                description: Mark of the packet while it is traced.
                type: integer
              results:
                description: What each Node observed.
                type: array
                items:
                  description: One Node.
                  type: object
                  properties:
                    node:
                      description: Node that observed this.
                      type: string
                    role:
                      description: Whether the Node is the sender's or the receiver's.
                      type: string
                    timestamp:
                      description: When, in seconds since 1970.
                      type: integer
                    observations:
                      description: What happened there, in order.
                      type: array
                      items:
                        description: One step.
                        type: object
                        properties:
                          component:
                            description: 'What handled the packet: SpoofGuard, LB, Routing, NetworkPolicy, Forwarding,
                              Egress.'
                            type: string
                          componentInfo:
                            description: The part of it, such as a table of the pipeline.
                            type: string
                          action:
                            description: 'What it did: Delivered, Received, Forwarded, Dropped, Rejected, ForwardedOutOfNetwork,
                              MarkedForSNAT, ForwardedToEgressNode.'
                            type: string
                          pod:
                            description: Pod that the packet was load-balanced or delivered to.
                            type: string
                          dstMAC:
                            description: Destination MAC address.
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
                            description: Far end of the tunnel.
                            type: string
                          egressIP:
                            description: Source address that an Egress gives.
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
                            description: Time to live on arrival.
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
                description: The packet of live traffic.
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
                        description: Protocol number.
                        type: integer
                        minimum: 0
                        maximum: 255
                      ttl:
                        description: Time to live.
                        type: integer
                        minimum: 0
                        maximum: 255
                      flags:
                        description: Flags.
                        type: integer
                        minimum: 0
                        maximum: 7
                  ipv6Header:
                    description: IPv6 header.
                    type: object
                    properties:
                      nextHeader:
                        description: Number of the next header.
                        type: integer
                        minimum: 0
                        maximum: 65535
                      hopLimit:
                        description: Hop limit.
                        type: integer
                        minimum: 0
                        maximum: 65535
                  transportHeader:
                    description: Header of the transport protocol.
                    type: object
                    properties:
                      icmp:
                        description: ICMP.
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
                        description: UDP.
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
                        description: TCP.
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
                            description: TCP flags; 2 is SYN.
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

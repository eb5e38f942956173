# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: packetcaptures.crd.antrea.io
  labels:
    app: antrea
spec:
  group: crd.antrea.io
  scope: Cluster
  names:
    kind: PacketCapture
    plural: packetcaptures
    singular: packetcapture
    shortNames:
    - pcap
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: A request to capture a Pod's packets to a file. Requires the feature gate PacketCapture.
        type: object
        required:
        - spec
        properties:
          spec:
            description: The desired state.
            type: object
            x-kubernetes-validations:
            - rule: has(self.source.pod) || has(self.destination.pod)
              message: At least one of source.pod or destination.pod must be specified.
            - rule: '!(has(self.capturePoint) && self.capturePoint == ''Source'') || has(self.source.pod)'
              message: source.pod must be set when capturePoint is 'Source'
            - rule: '!(has(self.capturePoint) && self.capturePoint == ''Destination'') || has(self.destination.pod)'
              message: destination.pod must be set when capturePoint is 'Destination'
            required:
            - captureConfig
            properties:
              source:
                description: 'Sender of the packets: a Pod or an address. Default: any.'
                type: object
                x-kubernetes-validations:
                - rule: '!(has(self.pod) && has(self.ip))'
                  message: At most one of 'pod' or 'ip' may be set
                properties:
                  pod:
                    description: A Pod.
                    type: object
                    required:
                    - name
                    properties:
                      namespace:
                        description: Namespace of the Pod.
                        type: string
                        default: default
                      name:
                        description: Name of the Pod.
                        type: string
                  ip:
                    description: An address of the family `packet.ipFamily`.
                    type: string
                    oneOf:
                    - format: ipv4
                    - format: ipv6
              destination:
                description: 'Receiver of the packets: a Pod or an address. Default: any.'
                type: object
                x-kubernetes-validations:
                - rule: '!(has(self.pod) && has(self.ip))'
                  message: At most one of 'pod' or 'ip' may be set
                properties:
                  pod:
                    description: A Pod.
                    type: object
                    required:
                    - name
                    properties:
                      namespace:
                        description: Namespace of the Pod.
                        type: string
                        default: default
                      name:
                        description: Name of the Pod.
                        type: string
                  ip:
                    description: An address of the family `packet.ipFamily`.
                    type: string
                    oneOf:
                    - format: ipv4
                    - format: ipv6
              packet:
                description: 'Packet filter. Default: all IPv4 packets.'
                type: object
                properties:
                  ipFamily:
                    description: IP family.
                    type: string
                    enum:
                    - IPv4
                    - IPv6
                    default: IPv4
                  protocol:
                    description: '`TCP`, `UDP`, `ICMP`, `ICMPv6`, or a protocol number from 0 to 255. Default: that
                      of `transportHeader`, or any.'
                    x-kubernetes-int-or-string: true
                  transportHeader:
                    description: Filter on the transport header. It must agree with `protocol` and `ipFamily`.
                    type: object
                    x-kubernetes-validations:
                    - rule: '(has(self.icmp) ? 1 : 0) + (has(self.icmpv6) ? 1 : 0) + (has(self.udp) ? 1 : 0) + (has(self.tcp)
                        ? 1: 0) <= 1'
                      message: At most one of 'ICMP', 'ICMPv6', 'UDP', or 'TCP' may be set
                    properties:
                      udp:
                        description: Matches UDP packets.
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
                        description: Matches TCP packets.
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
                            description: 'Up to 32 flag combinations, any of which can match. Default: all.'
                            type: array
                            items:
                              description: A combination of flags.
                              type: object
                              required:
                              - value
                              properties:
                                value:
                                  description: 'Value that the masked flags must have: a sum of FIN 1, SYN 2, RST
                                    4, PSH 8, ACK 16 and URG 32.'
                                  type: integer
                                  minimum: 0
                                  maximum: 255
                                mask:
                                  description: 'Flags to compare, including all of `value`. Default: `value`.'
                                  type: integer
                                  minimum: 0
                                  maximum: 255
                      icmp:
                        description: ICMP messages.
                        type: object
                        properties:
                          messages:
                            description: 'Up to 32 messages, any of which can match. Default: all.'
                            type: array
                            items:
                              description: A message type.
                              type: object
                              required:
                              - type
                              properties:
                                type:
                                  description: 'ICMP type: a number from 0 to 255, or one of `icmp-echoreply`, `icmp-unreach`,
                                    `icmp-echo`, `icmp-timxceed`.'
                                  x-kubernetes-int-or-string: true
                                code:
                                  description: ICMP code; all if absent.
                                  type: integer
                                  minimum: 0
                                  maximum: 255
                      icmpv6:
                        description: ICMPv6 messages.
                        type: object
                        properties:
                          messages:
                            description: 'Up to 32 messages, any of which can match. Default: all.'
                            type: array
                            items:
                              description: A message type.
                              type: object
                              required:
                              - type
                              properties:
                                type:
                                  description: 'ICMPv6 type: a number from 0 to 255, or one of `icmpv6-unreach`,
                                    `icmpv6-pkt-too-big`, `icmpv6-timxceed`, `icmpv6-paramprob`, `icmpv6-echo`,
                                    `icmpv6-echoreply`.'
                                  x-kubernetes-int-or-string: true
                                code:
                                  description: ICMPv6 code; all if absent.
                                  type: integer
                                  minimum: 0
                                  maximum: 255
              direction:
                description: Direction of the packets.
                type: string
                enum:
                - SourceToDestination
                - DestinationToSource
                - Both
                default: SourceToDestination
              capturePoint:
                description: 'The Pod at which to capture. Default: the source if it is a Pod, otherwise the destination.'
                type: string
                enum:
                - Source
                - Destination
              timeout:
                description: Seconds until the capture ends.
                type: integer
                minimum: 1
                maximum: 300
                default: 60
              captureConfig:
                description: When the capture ends.
                type: object
                oneOf:
                - required:
                  - firstN
                properties:
                  firstN:
                    description: The first packets that match.
                    type: object
                    required:
                    - number
                    properties:
                      number:
                        description: Number of packets to capture; at least 1.
                        type: integer
                        format: int32
              fileServer:
                description: SFTP server to upload a copy of the file to. The Secret `antrea-packetcapture-fileserver-auth`
                  in Antrea's Namespace must have `username` and `password`, and you need permission to get it.
                type: object
                properties:
                  url:
                    description: Upload directory, as `sftp://HOST:PORT/DIRECTORY`.
                    type: string
                    pattern: sftp:\/\/([\w-_./]+|\[[\w-_.:/]+\]):\d+
                  hostPublicKey:
                    description: 'The server''s SSH host key: the second word of its public key file. Without it,
                      any server is trusted.'
                    type: string
                    format: byte
          status:
            description: Progress of the capture.
            type: object
            properties:
              numberCaptured:
                description: Packets captured so far.
                type: integer
              numberDropped:
                description: Matching packets that the capture missed because it was too slow.
                type: integer
              nodeName:
                description: The Node that captures.
                type: string
              filePath:
                description: Location of the pcapng file.
                type: string
              conditions:
                description: Latest observations of the state.
                type: array
                items:
                  description: A condition.
                  type: object
                  properties:
                    type:
                      description: 'Type of the condition: PacketCaptureStarted, PacketCaptureComplete, PacketCaptureFileUploaded.'
                      type: string
                    status:
                      description: True, False or Unknown.
                      type: string
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                    message:
                      description: Human-readable explanation of the status.
                      type: string
                    lastTransitionTime:
                      description: When the status last changed.
                      type: string
    additionalPrinterColumns:
    - name: Source-Pod
      type: string
      priority: 10
      jsonPath: .spec.source.pod
    - name: Destination-Pod
      type: string
      priority: 10
      jsonPath: .spec.destination.pod
    - name: Source-IP
      type: string
      priority: 10
      jsonPath: .spec.source.ip
    - name: Destination-IP
      type: string
      priority: 10
      jsonPath: .spec.destination.ip
    - name: Timeout
      type: integer
      priority: 10
      jsonPath: .spec.timeout
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    - name: Captured-Packets
      type: integer
      jsonPath: .status.numberCaptured
    - name: Started
      type: string
      jsonPath: .status.conditions[?(@.type=="PacketCaptureStarted")].status
    - name: Complete
      type: string
      jsonPath: .status.conditions[?(@.type=="PacketCaptureComplete")].status
    - name: Uploaded
      type: string
      priority: 10
      jsonPath: .status.conditions[?(@.type=="PacketCaptureFileUploaded")].status
    subresources:
      status: {}

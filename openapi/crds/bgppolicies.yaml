# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: bgppolicies.crd.antrea.io
spec:
  group: crd.antrea.io
  scope: Cluster
  names:
    kind: BGPPolicy
    plural: bgppolicies
    singular: bgppolicy
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: What Nodes advertise over BGP, and to whom. The oldest that matches a Node applies.
        type: object
        required:
        - spec
        properties:
          spec:
            description: The desired state.
            type: object
            required:
            - nodeSelector
            - localASN
            properties:
              nodeSelector:
                description: Nodes that this applies to.
                type: object
                properties:
                  matchExpressions:
                    description: Conditions that must all hold.
                    type: array
                    items:
                      description: One condition on a label.
                      type: object
                      properties:
                        key:
                          description: Key of the label.
                          type: string
                        operator:
                          description: How the label is compared.
                          type: string
                          enum:
                          - In
                          - NotIn
                          - Exists
                          - DoesNotExist
                        values:
                          description: Values for In and NotIn.
                          type: array
                          items:
                            type: string
                            pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                  matchLabels:
                    description: Labels that must all be there.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
              localASN:
                description: Autonomous system of the Nodes.
                type: integer
                minimum: 1
                maximum: 4294967294
                format: int64
              listenPort:
                description: BGP port of the Nodes.
                type: integer
                minimum: 1
                maximum: 65535
                format: int32
                default: 179
              confederation:
                description: Confederation that the Nodes belong to.
                type: object
                properties:
                  identifier:
                    description: Number of the confederation.
                    type: integer
                    minimum: 1
                    maximum: 4294967294
                    format: int64
                  memberASNs:
                    description: Autonomous systems of the confederation.
                    type: array
                    items:
                      type: integer
                      minimum: 1
                      maximum: 4294967294
                      format: int64
              advertisements:
                description: What is advertised.
                type: object
                properties:
                  service:
                    description: Advertise addresses of Services.
                    type: object
                    properties:
                      ipTypes:
                        description: Addresses of Services that are advertised.
                        type: array
                        items:
                          type: string
                          enum:
                          - ClusterIP
                          - LoadBalancerIP
                          - ExternalIP
                  pod:
                    description: Advertise the Node's Pod subnets, if present.
                    type: object
                  egress:
                    description: Advertise Egress addresses of the Node, if present.
                    type: object
              bgpPeers:
                description: BGP peers.
                type: array
                items:
                  description: A router.
                  type: object
                  required:
                  - address
                  - asn
                  properties:
                    address:
                      description: Address of the peer.
                      type: string
                      oneOf:
                      - format: ipv4
                      - format: ipv6
                    port:
                      description: BGP port of the peer.
                      type: integer
                      minimum: 1
                      maximum: 65535
                      format: int32
                      default: 179
                    asn:
                      description: Autonomous system of the peer.
                      type: integer
                      minimum: 1
                      maximum: 4294967294
                      format: int64
                    multihopTTL:
                      description: Hops that the peer may be away.
                      type: integer
                      minimum: 1
                      maximum: 255
                      format: int32
                      default: 1
                    gracefulRestartTimeSeconds:
                      description: Seconds that the peer keeps routes during a restart.
                      type: integer
                      minimum: 1
                      maximum: 3600
                      format: int32
                      default: 120
                    gracefulRestartEnabled:
                      description: 'Whether to offer graceful restart. Default: true.'
                      type: boolean
                    holdTimeSeconds:
                      description: 'Silence that ends the session. Default: 90.'
                      type: integer
                      minimum: 3
                      maximum: 65535
                      format: int32
                    keepaliveIntervalSeconds:
                      description: 'Must be below the hold time. Default: a third of it.'
                      type: integer
                      minimum: 1
                      maximum: 65534
                      format: int32
                    connectRetrySeconds:
                      description: 'Timeout of a connection attempt. Default: 5.'
                      type: integer
                      minimum: 2
                      maximum: 65535
                      format: int32
                    idleHoldTimeAfterResetSeconds:
                      description: 'Pause after a session error. Default: 2.'
                      type: integer
                      minimum: 1
                      maximum: 3600
                      format: int32
                    bfd:
                      description: Bidirectional Forwarding Detection.
                      type: object
                      required:
                      - enabled
                      properties:
                        enabled:
                          description: Whether to use BFD.
                          type: boolean
                        minReceiveIntervalMilliseconds:
                          description: 'Interval of the peer''s packets. Default: 300.'
                          type: integer
                          minimum: 10
                          maximum: 60000
                          format: int32
                        minTransmitIntervalMilliseconds:
                          description: 'Interval of the Node''s packets. Default: 300.'
                          type: integer
                          minimum: 10
                          maximum: 60000
                          format: int32
                        detectionMultiplier:
                          description: 'Missed packets that end the session. Default: 3.'
                          type: integer
                          minimum: 1
                          maximum: 255
                          format: int32
              drainOnTaints:
                description: 'When a Node withdraws its Service routes. Default: while it is cordoned, if another
                  Node has them.'
                type: object
                required:
                - enabled
                properties:
                  enabled:
                    description: 'True: on any NoSchedule or NoExecute taint. False: never.'
                    type: boolean
                  tolerations:
                    description: Taints to ignore.
                    type: array
                    items:
                      description: A toleration, as in a Pod.
                      type: object
                      properties:
                        key:
                          description: Key of the taint. Empty with Exists matches all.
                          type: string
                        operator:
                          description: 'Default: Equal.'
                          type: string
                          enum:
                          - Equal
                          - Exists
                        value:
                          description: Value of the taint, for Equal.
                          type: string
                        effect:
                          description: 'Effect of the taint. Default: all.'
                          type: string
                          enum:
                          - NoSchedule
                          - PreferNoSchedule
                          - NoExecute
    additionalPrinterColumns:
    - name: Local ASN
      type: integer
      jsonPath: .spec.localASN
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp

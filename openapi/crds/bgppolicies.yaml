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
        description: Makes Nodes advertise Service, Egress and Pod addresses to BGP peers. If several select a Node,
          the oldest applies. Requires the feature gate BGPPolicy.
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
                description: Selects the Nodes to configure.
                type: object
                properties:
                  matchExpressions:
                    description: Requirements that an object must all meet, in addition to `matchLabels`.
                    type: array
                    items:
                      description: A requirement for one label.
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
                          description: Label values. `In` and `NotIn` need at least one; the other operators take
                            none.
                          type: array
                          items:
                            type: string
                            pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                  matchLabels:
                    description: Labels that an object must have, with these values.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
              localASN:
                description: AS number of the Nodes; in a confederation, their member AS.
                type: integer
                minimum: 1
                maximum: 4294967294
                format: int64
              listenPort:
                description: TCP port on which the Nodes accept BGP sessions.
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
                    description: AS number that peers outside the confederation see.
                    type: integer
                    minimum: 1
                    maximum: 4294967294
                    format: int64
                  memberASNs:
                    description: AS numbers of the confederation's other members.
                    type: array
                    items:
                      type: integer
                      minimum: 1
                      maximum: 4294967294
                      format: int64
              advertisements:
                description: 'Addresses to advertise. Default: none.'
                type: object
                properties:
                  service:
                    description: Advertises Service addresses.
                    type: object
                    properties:
                      ipTypes:
                        description: Types of Service addresses to advertise.
                        type: array
                        items:
                          type: string
                          enum:
                          - ClusterIP
                          - LoadBalancerIP
                          - ExternalIP
                  pod:
                    description: Set to `{}` to advertise the Node's Pod CIDRs.
                    type: object
                  egress:
                    description: Set to `{}` to advertise the Egress IPs that the Node holds.
                    type: object
              bgpPeers:
                description: Routers that each selected Node peers with.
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
                      description: AS number of the peer. If it equals `localASN`, the session is iBGP.
                      type: integer
                      minimum: 1
                      maximum: 4294967294
                      format: int64
                    multihopTTL:
                      description: TTL of BGP packets. An eBGP peer outside the Node's subnets needs 2 or more.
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
                      description: 'Time without a message after which the session ends. Default: 90.'
                      type: integer
                      minimum: 3
                      maximum: 65535
                      format: int32
                    keepaliveIntervalSeconds:
                      description: 'Interval between keepalives; ignored unless it is below `holdTimeSeconds`. Default:
                        a third of the negotiated hold time.'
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
                      description: Bidirectional Forwarding Detection. Off by default.
                      type: object
                      required:
                      - enabled
                      properties:
                        enabled:
                          description: Whether to use BFD.
                          type: boolean
                        minReceiveIntervalMilliseconds:
                          description: 'Minimum interval between the peer''s BFD packets. Default: 300.'
                          type: integer
                          minimum: 10
                          maximum: 60000
                          format: int32
                        minTransmitIntervalMilliseconds:
                          description: 'Minimum interval between the Node''s BFD packets. Default: 300.'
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
                    description: If true, a Node withdraws the routes while it has a NoSchedule or NoExecute taint
                      that is not tolerated. If false, neither taints nor cordoning withdraw them.
                    type: boolean
                  tolerations:
                    description: Taints to ignore.
                    type: array
                    items:
                      description: A toleration, as in a Pod.
                      type: object
                      properties:
                        key:
                          description: Key of the taint. With `Exists`, an empty key matches all taints.
                          type: string
                        operator:
                          description: 'How the taint''s value is compared. Default: `Equal`.'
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

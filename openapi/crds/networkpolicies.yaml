# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: networkpolicies.crd.antrea.io
  labels:
    app: antrea
spec:
  group: crd.antrea.io
  scope: Namespaced
  names:
    kind: NetworkPolicy
    plural: networkpolicies
    singular: networkpolicy
    shortNames:
    - annp
    - anp
  versions:
  - name: v1beta1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: Rules for workloads in its Namespace, with tiers and priorities.
        type: object
        properties:
          spec:
            description: The desired state.
            type: object
            required:
            - priority
            properties:
              tier:
                description: Tier that the policy belongs to; application if absent.
                type: string
              priority:
                description: 'Order inside the tier: lower goes first.'
                type: number
                format: float
                minimum: 1.0
                maximum: 10000.0
              appliedTo:
                description: What the policy applies to. Not together with appliedTo in rules.
                type: array
                items:
                  description: A selection. If fields are combined, all must match.
                  type: object
                  properties:
                    podSelector:
                      description: Pods, in the policy's Namespace.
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
                          additionalProperties:
                            type: string
                            pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                    group:
                      description: Group of the policy's Namespace, for its members.
                      type: string
                    externalEntitySelector:
                      description: ExternalEntities, in the policy's Namespace unless others are selected.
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
                          additionalProperties:
                            type: string
                            pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
              ingress:
                description: Rules for traffic coming to what is selected; the first that matches decides.
                type: array
                items:
                  description: One rule.
                  type: object
                  required:
                  - action
                  properties:
                    action:
                      description: What happens to the traffic.
                      type: string
                      enum:
                      - Allow
                      - Drop
                      - Reject
                      - Pass
                    name:
                      description: Name of the rule, unique in the policy. Generated if absent.
                      type: string
                    enableLogging:
                      description: Whether packets that match are logged.
                      type: boolean
                    logLabel:
                      description: Text that marks this rule's log lines.
                      type: string
                      pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]{0,61})?[A-Za-z0-9])?$
                    ports:
                      description: Ports; all if absent.
                      type: array
                      items:
                        description: A port or a range of ports.
                        type: object
                        properties:
                          protocol:
                            description: Transport protocol; TCP if absent.
                            type: string
                            enum:
                            - TCP
                            - UDP
                            - SCTP
                          port:
                            description: Destination port, by number or by the name that a container gives it.
                            x-kubernetes-int-or-string: true
                          endPort:
                            description: Last destination port of a range that begins with port.
                            type: integer
                          sourcePort:
                            description: Source port.
                            type: integer
                          sourceEndPort:
                            description: Last source port of a range that begins with sourcePort.
                            type: integer
                    protocols:
                      description: Protocols that have no ports.
                      type: array
                      items:
                        description: One protocol.
                        type: object
                        oneOf:
                        - required:
                          - icmp
                        - required:
                          - igmp
                        properties:
                          icmp:
                            description: ICMP messages.
                            type: object
                            properties:
                              icmpType:
                                description: ICMP type; all if absent.
                                type: integer
                                minimum: 0
                                maximum: 255
                              icmpCode:
                                description: ICMP code; all if absent.
                                type: integer
                                minimum: 0
                                maximum: 255
                          igmp:
                            description: IGMP messages.
                            type: object
                            properties:
                              igmpType:
                                description: IGMP message type.
                                type: integer
                                enum:
                                - 17
                              groupAddress:
                                description: Multicast group that the message is about.
                                type: string
                                oneOf:
                                - format: ipv4
                                - format: ipv6
                    l7Protocols:
                      description: Application protocols that are let through.
                      type: array
                      items:
                        description: One protocol.
                        type: object
                        oneOf:
                        - required:
                          - http
                        - required:
                          - tls
                        properties:
                          http:
                            description: HTTP requests.
                            type: object
                            properties:
                              host:
                                description: Host of the request, exact or with wildcards.
                                type: string
                              method:
                                description: Method of the request.
                                type: string
                                enum:
                                - GET
                                - POST
                                - PUT
                                - HEAD
                                - DELETE
                                - TRACE
                                - OPTIONS
                                - CONNECT
                                - PATCH
                              path:
                                description: Path of the request, exact or with wildcards.
                                type: string
                          tls:
                            description: TLS connections.
                            type: object
                            properties:
                              sni:
                                description: Server name that the client indicates.
                                type: string
                    from:
                      description: Where the traffic comes from; anywhere if absent.
                      type: array
                      items:
                        description: A selection. If fields are combined, all must match.
                        type: object
                        properties:
                          podSelector:
                            description: Pods, in the policy's Namespace unless some are selected.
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
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          namespaceSelector:
                            description: Namespaces, for all or some of their Pods.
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
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          nodeSelector:
                            description: Nodes, by their own addresses.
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
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          ipBlock:
                            description: A range of addresses.
                            type: object
                            properties:
                              cidr:
                                description: The addresses, as address/prefix length.
                                type: string
                                format: cidr
                              except:
                                description: Ranges inside cidr that are left out.
                                type: array
                                items:
                                  type: string
                                  format: cidr
                          group:
                            description: Group of the policy's Namespace, for its members.
                            type: string
                          externalEntitySelector:
                            description: ExternalEntities, in the policy's Namespace unless others are selected.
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
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          scope:
                            description: 'How far selectors reach: this cluster or its ClusterSet.'
                            type: string
                            enum:
                            - Cluster
                            - ClusterSet
                    appliedTo:
                      description: What this rule applies to, where the policy itself does not say.
                      type: array
                      items:
                        description: A selection. If fields are combined, all must match.
                        type: object
                        properties:
                          podSelector:
                            description: Pods, in the policy's Namespace.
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
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          group:
                            description: Group of the policy's Namespace, for its members.
                            type: string
              egress:
                description: Rules for traffic leaving what is selected; the first that matches decides.
                type: array
                items:
                  description: One rule.
                  type: object
                  required:
                  - action
                  properties:
                    action:
                      description: What happens to the traffic.
                      type: string
                      enum:
                      - Allow
                      - Drop
                      - Reject
                      - Pass
                    name:
                      description: Name of the rule, unique in the policy. Generated if absent.
                      type: string
                    enableLogging:
                      description: Whether packets that match are logged.
                      type: boolean
                    logLabel:
                      description: Text that marks this rule's log lines.
                      type: string
                      pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]{0,61})?[A-Za-z0-9])?$
                    ports:
                      description: Ports; all if absent.
                      type: array
                      items:
                        description: A port or a range of ports.
                        type: object
                        properties:
                          protocol:
                            description: Transport protocol; TCP if absent.
                            type: string
                            enum:
                            - TCP
                            - UDP
                            - SCTP
                          port:
                            description: Destination port, by number or by the name that a container gives it.
                            x-kubernetes-int-or-string: true
                          endPort:
                            description: Last destination port of a range that begins with port.
                            type: integer
                          sourcePort:
                            description: Source port.
                            type: integer
                          sourceEndPort:
                            description: Last source port of a range that begins with sourcePort.
                            type: integer
                    protocols:
                      description: Protocols that have no ports.
                      type: array
                      items:
                        description: One protocol.
                        type: object
                        oneOf:
                        - required:
                          - icmp
                        - required:
                          - igmp
                        properties:
                          icmp:
                            description: ICMP messages.
                            type: object
                            properties:
                              icmpType:
                                description: ICMP type; all if absent.
                                type: integer
                                minimum: 0
                                maximum: 255
                              icmpCode:
                                description: ICMP code; all if absent.
                                type: integer
                                minimum: 0
                                maximum: 255
                          igmp:
                            description: IGMP messages.
                            type: object
                            properties:
                              igmpType:
                                description: IGMP message type.
                                type: integer
                                enum:
                                - 18
                                - 22
                                - 34
                              groupAddress:
                                description: Multicast group that the message is about.
                                type: string
                                oneOf:
                                - format: ipv4
                                - format: ipv6
                    l7Protocols:
                      description: Application protocols that are let through.
                      type: array
                      items:
                        description: One protocol.
                        type: object
                        oneOf:
                        - required:
                          - http
                        - required:
                          - tls
                        properties:
                          http:
                            description: HTTP requests.
                            type: object
                            properties:
                              host:
                                description: Host of the request, exact or with wildcards.
                                type: string
                              method:
                                description: Method of the request.
                                type: string
                                enum:
                                - GET
                                - POST
                                - PUT
                                - HEAD
                                - DELETE
                                - TRACE
                                - OPTIONS
                                - CONNECT
                                - PATCH
                              path:
                                description: Path of the request, exact or with wildcards.
                                type: string
                          tls:
                            description: TLS connections.
                            type: object
                            properties:
                              sni:
                                description: Server name that the client indicates.
                                type: string
                    to:
                      description: Where the traffic goes; anywhere if absent.
                      type: array
                      items:
                        description: A selection. If fields are combined, all must match.
                        type: object
                        properties:
                          podSelector:
                            description: Pods, in the policy's Namespace unless some are selected.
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
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          namespaceSelector:
                            description: Namespaces, for all or some of their Pods.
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
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          nodeSelector:
                            description: Nodes, by their own addresses.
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
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          ipBlock:
                            description: A range of addresses.
                            type: object
                            properties:
                              cidr:
                                description: The addresses, as address/prefix length.
                                type: string
                                format: cidr
                              except:
                                description: Ranges inside cidr that are left out.
                                type: array
                                items:
                                  type: string
                                  format: cidr
                          group:
                            description: Group of the policy's Namespace, for its members.
                            type: string
                          externalEntitySelector:
                            description: ExternalEntities, in the policy's Namespace unless others are selected.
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
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          fqdn:
                            description: Domain name, exact or with wildcards (*).
                            type: string
                    toServices:
                      description: Services that the traffic goes to. Not with to or ports.
                      type: array
                      items:
                        description: A Service.
                        type: object
                        required:
                        - name
                        properties:
                          name:
                            description: Name of the Service.
                            type: string
                          namespace:
                            description: Namespace of the Service. The policy's if absent.
                            type: string
                          scope:
                            description: Whether the Service is of this cluster or of its ClusterSet.
                            type: string
                    appliedTo:
                      description: What this rule applies to, where the policy itself does not say.
                      type: array
                      items:
                        description: A selection. If fields are combined, all must match.
                        type: object
                        properties:
                          podSelector:
                            description: Pods, in the policy's Namespace.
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
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          group:
                            description: Group of the policy's Namespace, for its members.
                            type: string
          status:
            description: The realization status.
            type: object
            properties:
              phase:
                description: Pending, Realizing, Realized or Failed.
                type: string
              observedGeneration:
                description: Generation of the policy that the other fields are about.
                type: integer
              currentNodesRealized:
                description: Nodes that have realized it.
                type: integer
              desiredNodesRealized:
                description: Nodes that must realize it.
                type: integer
              conditions:
                description: Latest observations of the state.
                type: array
                items:
                  description: One aspect of the state.
                  type: object
                  properties:
                    type:
                      description: 'Aspect: Realizable, RealizationFailure.'
                      type: string
                    status:
                      description: True, False or Unknown.
                      type: string
                    reason:
                      description: Cause of the last change, in one word.
                      type: string
                    message:
                      description: Cause of the last change, for people.
                      type: string
                    lastTransitionTime:
                      description: When the status last changed.
                      type: string
    additionalPrinterColumns:
    - name: Tier
      type: string
      jsonPath: .spec.tier
    - name: Priority
      type: number
      format: float
      jsonPath: .spec.priority
    - name: Desired Nodes
      type: number
      format: int32
      jsonPath: .status.desiredNodesRealized
    - name: Current Nodes
      type: number
      format: int32
      jsonPath: .status.currentNodesRealized
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    - name: Enforcement
      type: string
      jsonPath: .metadata.annotations.policy\.antrea\.io/enforcement
    subresources:
      status: {}

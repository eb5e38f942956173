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
        description: 'Ordered rules that allow or deny the traffic of workloads in one Namespace. Unlike a Kubernetes
          NetworkPolicy, it does not isolate them: to deny other traffic, end with a `Drop` rule.'
        type: object
        properties:
          spec:
            description: The desired state.
            type: object
            required:
            - priority
            properties:
              tier:
                description: 'Name of an existing Tier. The built-in ones, in order of evaluation, are `emergency`,
                  `securityops`, `networkops`, `platform`, `application`, `baseline`. Only `baseline` comes after
                  Kubernetes NetworkPolicies. Default: `application`.'
                type: string
              priority:
                description: 'Order within the tier: lower values are evaluated first. Can be a fraction.'
                type: number
                format: float
                minimum: 1.0
                maximum: 10000.0
              appliedTo:
                description: Workloads that the policy applies to. Set `appliedTo` either here or in every rule,
                  not both.
                type: array
                items:
                  description: 'All selectors of one entry must match. Must be the entry''s only field: `group`.
                    An empty entry selects all Pods of the policy''s Namespace.'
                  type: object
                  properties:
                    podSelector:
                      description: Selects Pods in the policy's Namespace.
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
                                description: Label values. `In` and `NotIn` need at least one; the other operators
                                  take none.
                                type: array
                                items:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                        matchLabels:
                          description: Labels that an object must have, with these values.
                          type: object
                          additionalProperties:
                            type: string
                            pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                    group:
                      description: Name of a Group in the policy's Namespace. A group that does not exist selects
                        nothing. In `appliedTo`, it must not select Pods of other Namespaces.
                      type: string
                    externalEntitySelector:
                      description: Selects ExternalEntities, by default in the policy's Namespace. Cannot be combined
                        with `podSelector`.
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
                                description: Label values. `In` and `NotIn` need at least one; the other operators
                                  take none.
                                type: array
                                items:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                        matchLabels:
                          description: Labels that an object must have, with these values.
                          type: object
                          additionalProperties:
                            type: string
                            pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
              ingress:
                description: Rules for connections to the selected workloads. The first matching rule decides. If
                  none matches, the next policy is evaluated. Replies are always allowed.
                type: array
                items:
                  description: A rule matches a connection if a peer matches, and also an entry of `ports` or `protocols`.
                    If both lists are absent or empty, it matches all ports and protocols.
                  type: object
                  required:
                  - action
                  properties:
                    action:
                      description: What happens to the traffic. `Drop` discards it silently, and `Reject` also notifies
                        the client. `Pass` skips the remaining Antrea rules, so that Kubernetes NetworkPolicies
                        and then the `baseline` tier decide. `Pass` is not allowed in that tier.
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
                      description: 'Logs matching traffic to the Node''s `np.log`, or to the kernel log in a policy
                        for Nodes. Default: `false`.'
                      type: boolean
                    logLabel:
                      description: 'Text to add to the rule''s log lines: up to 63 letters, digits, `-`, `_` or
                        `.`. The kernel log keeps only 12.'
                      type: string
                      pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]{0,61})?[A-Za-z0-9])?$
                    ports:
                      description: TCP, UDP or SCTP ports to match.
                      type: array
                      items:
                        description: A port or a range of ports.
                        type: object
                        properties:
                          protocol:
                            description: 'Transport protocol. Default: `TCP`.'
                            type: string
                            enum:
                            - TCP
                            - UDP
                            - SCTP
                          port:
                            description: 'Destination port: a number from 1 to 65535, or the name of a port of the
                              destination Pod. Default: all ports.'
                            x-kubernetes-int-or-string: true
                          endPort:
                            description: Last destination port of a range, from `port` to 65535. Requires a numeric
                              `port`.
                            type: integer
                          sourcePort:
                            description: 'Source port, from 1 to 65535. Default: all ports.'
                            type: integer
                          sourceEndPort:
                            description: Last source port of a range, from `sourcePort` to 65535. Requires `sourcePort`.
                            type: integer
                    protocols:
                      description: ICMP or IGMP messages to match.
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
                            description: Matches ICMP and ICMPv6 messages.
                            type: object
                            properties:
                              icmpType:
                                description: 'Message type. An echo request is 8 in IPv4 and 128 in IPv6. Default:
                                  all types.'
                                type: integer
                                minimum: 0
                                maximum: 255
                              icmpCode:
                                description: 'Message code. Default: all codes.'
                                type: integer
                                minimum: 0
                                maximum: 255
                          igmp:
                            description: Matches IGMP messages. The action must be `Allow` or `Drop`. Neither this
                              rule nor a later one can have `from`, `to`, `toServices` or `ports`; egress rules
                              count as later than ingress rules. No rule of the policy can have `icmp`.
                            type: object
                            properties:
                              igmpType:
                                description: 'Message type: 17 is a query. Default: all types.'
                                type: integer
                                enum:
                                - 17
                              groupAddress:
                                description: 'IPv4 multicast address of the group; queries use 224.0.0.1. Default:
                                  all groups.'
                                type: string
                                oneOf:
                                - format: ipv4
                                - format: ipv6
                    l7Protocols:
                      description: Restricts the connections that the rule matches. Those that match no entry are
                        reset, and later rules are not evaluated. Requires the action `Allow` and the feature gate
                        L7NetworkPolicy.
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
                            description: Allows HTTP requests that match all of the fields that are set; `{}` allows
                              all. The rule's `ports` must be TCP, and it cannot have `protocols`.
                            type: object
                            properties:
                              host:
                                description: The Host header, or the host of a proxy request or CONNECT, without
                                  the port. Case is ignored. A `*` at the start or end is a wildcard.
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
                                description: 'The path with its query: `/api` does not match `/api?page=2`, but
                                  `/api*` does. A `*` at the start or end is a wildcard; one at the start does not
                                  reach into the query. A request with a `..` segment matches no path.'
                                type: string
                          tls:
                            description: Allows TLS connections; `{}` allows all.
                            type: object
                            properties:
                              sni:
                                description: Server name in the ClientHello; a client that sends none does not match.
                                  Case is ignored. A `*` at the start or end is a wildcard.
                                type: string
                    from:
                      description: Sources, any of which can match. If absent or empty, all sources match.
                      type: array
                      items:
                        description: 'All selectors of one entry must match. Must be the entry''s only field: `nodeSelector`,
                          `group`. Combining `ipBlock` with another field causes a warning. An empty entry selects
                          all Pods of the policy''s Namespace.'
                        type: object
                        properties:
                          podSelector:
                            description: Selects Pods in the policy's Namespace, unless the entry selects Namespaces.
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
                                      description: Label values. `In` and `NotIn` need at least one; the other operators
                                        take none.
                                      type: array
                                      items:
                                        type: string
                                        pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                              matchLabels:
                                description: Labels that an object must have, with these values.
                                type: object
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          namespaceSelector:
                            description: Selects all Pods of these Namespaces, unless another selector of the entry
                              narrows them.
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
                                      description: Label values. `In` and `NotIn` need at least one; the other operators
                                        take none.
                                      type: array
                                      items:
                                        type: string
                                        pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                              matchLabels:
                                description: Labels that an object must have, with these values.
                                type: object
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          nodeSelector:
                            description: Selects Nodes. Matches their own addresses, not those of their Pods.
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
                                      description: Label values. `In` and `NotIn` need at least one; the other operators
                                        take none.
                                      type: array
                                      items:
                                        type: string
                                        pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                              matchLabels:
                                description: Labels that an object must have, with these values.
                                type: object
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          ipBlock:
                            description: Matches a range of IP addresses.
                            type: object
                            properties:
                              cidr:
                                description: IPv4 or IPv6 range, such as `192.0.2.0/24`. Must be set.
                                type: string
                                format: cidr
                              except:
                                description: Smaller ranges inside `cidr` to exclude.
                                type: array
                                items:
                                  type: string
                                  format: cidr
                          group:
                            description: Name of a Group in the policy's Namespace. A group that does not exist
                              selects nothing. In `appliedTo`, it must not select Pods of other Namespaces.
                            type: string
                          externalEntitySelector:
                            description: Selects ExternalEntities, by default in the policy's Namespace. Cannot
                              be combined with `podSelector`.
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
                                      description: Label values. `In` and `NotIn` need at least one; the other operators
                                        take none.
                                      type: array
                                      items:
                                        type: string
                                        pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                              matchLabels:
                                description: Labels that an object must have, with these values.
                                type: object
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          scope:
                            description: 'With `ClusterSet`, the entry selects Pods in all member clusters. That
                              requires `enableStretchedNetworkPolicy`. Default: `Cluster`.'
                            type: string
                            enum:
                            - Cluster
                            - ClusterSet
                    appliedTo:
                      description: Workloads that this rule applies to. Required without `spec.appliedTo`, and forbidden
                        with it.
                      type: array
                      items:
                        description: 'All selectors of one entry must match. Must be the entry''s only field: `group`.
                          An empty entry selects all Pods of the policy''s Namespace.'
                        type: object
                        properties:
                          podSelector:
                            description: Selects Pods in the policy's Namespace.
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
                                      description: Label values. `In` and `NotIn` need at least one; the other operators
                                        take none.
                                      type: array
                                      items:
                                        type: string
                                        pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                              matchLabels:
                                description: Labels that an object must have, with these values.
                                type: object
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          group:
                            description: Name of a Group in the policy's Namespace. A group that does not exist
                              selects nothing. In `appliedTo`, it must not select Pods of other Namespaces.
                            type: string
              egress:
                description: Rules for connections from the selected workloads. The first matching rule decides.
                  If none matches, the next policy is evaluated. Replies are always allowed.
                type: array
                items:
                  description: A rule matches a connection if a peer matches, and also an entry of `ports` or `protocols`.
                    If both lists are absent or empty, it matches all ports and protocols.
                  type: object
                  required:
                  - action
                  properties:
                    action:
                      description: What happens to the traffic. `Drop` discards it silently, and `Reject` also notifies
                        the client. `Pass` skips the remaining Antrea rules, so that Kubernetes NetworkPolicies
                        and then the `baseline` tier decide. `Pass` is not allowed in that tier.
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
                      description: 'Logs matching traffic to the Node''s `np.log`, or to the kernel log in a policy
                        for Nodes. Default: `false`.'
                      type: boolean
                    logLabel:
                      description: 'Text to add to the rule''s log lines: up to 63 letters, digits, `-`, `_` or
                        `.`. The kernel log keeps only 12.'
                      type: string
                      pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]{0,61})?[A-Za-z0-9])?$
                    ports:
                      description: TCP, UDP or SCTP ports to match.
                      type: array
                      items:
                        description: A port or a range of ports.
                        type: object
                        properties:
                          protocol:
                            description: 'Transport protocol. Default: `TCP`.'
                            type: string
                            enum:
                            - TCP
                            - UDP
                            - SCTP
                          port:
                            description: 'Destination port: a number from 1 to 65535, or the name of a port of the
                              destination Pod. Default: all ports.'
                            x-kubernetes-int-or-string: true
                          endPort:
                            description: Last destination port of a range, from `port` to 65535. Requires a numeric
                              `port`.
                            type: integer
                          sourcePort:
                            description: 'Source port, from 1 to 65535. Default: all ports.'
                            type: integer
                          sourceEndPort:
                            description: Last source port of a range, from `sourcePort` to 65535. Requires `sourcePort`.
                            type: integer
                    protocols:
                      description: ICMP or IGMP messages to match.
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
                            description: Matches ICMP and ICMPv6 messages.
                            type: object
                            properties:
                              icmpType:
                                description: 'Message type. An echo request is 8 in IPv4 and 128 in IPv6. Default:
                                  all types.'
                                type: integer
                                minimum: 0
                                maximum: 255
                              icmpCode:
                                description: 'Message code. Default: all codes.'
                                type: integer
                                minimum: 0
                                maximum: 255
                          igmp:
                            description: Matches IGMP messages. The action must be `Allow` or `Drop`. Neither this
                              rule nor a later one can have `from`, `to`, `toServices` or `ports`; egress rules
                              count as later than ingress rules. No rule of the policy can have `icmp`.
                            type: object
                            properties:
                              igmpType:
                                description: 'Message type: 18, 22 and 34 are the reports of IGMPv1, v2 and v3.
                                  Default: all types.'
                                type: integer
                                enum:
                                - 18
                                - 22
                                - 34
                              groupAddress:
                                description: 'IPv4 multicast address of the group; queries use 224.0.0.1. Default:
                                  all groups.'
                                type: string
                                oneOf:
                                - format: ipv4
                                - format: ipv6
                    l7Protocols:
                      description: Restricts the connections that the rule matches. Those that match no entry are
                        reset, and later rules are not evaluated. Requires the action `Allow` and the feature gate
                        L7NetworkPolicy.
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
                            description: Allows HTTP requests that match all of the fields that are set; `{}` allows
                              all. The rule's `ports` must be TCP, and it cannot have `protocols`.
                            type: object
                            properties:
                              host:
                                description: The Host header, or the host of a proxy request or CONNECT, without
                                  the port. Case is ignored. A `*` at the start or end is a wildcard.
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
                                description: 'The path with its query: `/api` does not match `/api?page=2`, but
                                  `/api*` does. A `*` at the start or end is a wildcard; one at the start does not
                                  reach into the query. A request with a `..` segment matches no path.'
                                type: string
                          tls:
                            description: Allows TLS connections; `{}` allows all.
                            type: object
                            properties:
                              sni:
                                description: Server name in the ClientHello; a client that sends none does not match.
                                  Case is ignored. A `*` at the start or end is a wildcard.
                                type: string
                    to:
                      description: Destinations, any of which can match. If absent or empty, all destinations match.
                        Traffic to a Service is matched by its endpoint's address and port. A rule with a multicast
                        `ipBlock` must be `Allow` or `Drop`, and cannot also have a unicast `ipBlock`.
                      type: array
                      items:
                        description: 'All selectors of one entry must match. Must be the entry''s only field: `nodeSelector`,
                          `group`. Combining `ipBlock` or `fqdn` with another field causes a warning. An empty entry
                          selects all Pods of the policy''s Namespace.'
                        type: object
                        properties:
                          podSelector:
                            description: Selects Pods in the policy's Namespace, unless the entry selects Namespaces.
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
                                      description: Label values. `In` and `NotIn` need at least one; the other operators
                                        take none.
                                      type: array
                                      items:
                                        type: string
                                        pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                              matchLabels:
                                description: Labels that an object must have, with these values.
                                type: object
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          namespaceSelector:
                            description: Selects all Pods of these Namespaces, unless another selector of the entry
                              narrows them.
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
                                      description: Label values. `In` and `NotIn` need at least one; the other operators
                                        take none.
                                      type: array
                                      items:
                                        type: string
                                        pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                              matchLabels:
                                description: Labels that an object must have, with these values.
                                type: object
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          nodeSelector:
                            description: Selects Nodes. Matches their own addresses, not those of their Pods.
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
                                      description: Label values. `In` and `NotIn` need at least one; the other operators
                                        take none.
                                      type: array
                                      items:
                                        type: string
                                        pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                              matchLabels:
                                description: Labels that an object must have, with these values.
                                type: object
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          ipBlock:
                            description: Matches a range of IP addresses.
                            type: object
                            properties:
                              cidr:
                                description: IPv4 or IPv6 range, such as `192.0.2.0/24`. Must be set.
                                type: string
                                format: cidr
                              except:
                                description: Smaller ranges inside `cidr` to exclude.
                                type: array
                                items:
                                  type: string
                                  format: cidr
                          group:
                            description: Name of a Group in the policy's Namespace. A group that does not exist
                              selects nothing. In `appliedTo`, it must not select Pods of other Namespaces.
                            type: string
                          externalEntitySelector:
                            description: Selects ExternalEntities, by default in the policy's Namespace. Cannot
                              be combined with `podSelector`.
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
                                      description: Label values. `In` and `NotIn` need at least one; the other operators
                                        take none.
                                      type: array
                                      items:
                                        type: string
                                        pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                              matchLabels:
                                description: Labels that an object must have, with these values.
                                type: object
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          fqdn:
                            description: 'Domain name of letters, digits, `-`, `.` and `*`; case is ignored. `*`
                              matches any characters, including dots: `*.example.com` matches `a.b.example.com`,
                              but not `example.com`. The Pod''s DNS queries must be allowed separately.'
                            type: string
                    toServices:
                      description: Destination Services. Direct connections to their Pods do not match. Requires
                        AntreaProxy. Cannot be combined with `to`, `ports`, `protocols` or `l7Protocols`.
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
                            description: 'Namespace of the Service. Default: the policy''s Namespace.'
                            type: string
                          scope:
                            description: '`ClusterSet` selects the imported multi-cluster Service instead of the
                              local one. Default: `Cluster`.'
                            type: string
                    appliedTo:
                      description: Workloads that this rule applies to. Required without `spec.appliedTo`, and forbidden
                        with it.
                      type: array
                      items:
                        description: 'All selectors of one entry must match. Must be the entry''s only field: `group`.
                          An empty entry selects all Pods of the policy''s Namespace.'
                        type: object
                        properties:
                          podSelector:
                            description: Selects Pods in the policy's Namespace.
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
                                      description: Label values. `In` and `NotIn` need at least one; the other operators
                                        take none.
                                      type: array
                                      items:
                                        type: string
                                        pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                              matchLabels:
                                description: Labels that an object must have, with these values.
                                type: object
                                additionalProperties:
                                  type: string
                                  pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                          group:
                            description: Name of a Group in the policy's Namespace. A group that does not exist
                              selects nothing. In `appliedTo`, it must not select Pods of other Namespaces.
                            type: string
          status:
            description: Whether the Nodes enforce the policy.
            type: object
            properties:
              phase:
                description: '`Pending`, `Realizing`, `Realized` once all of its Nodes enforce the policy, or `Failed`.
                  The conditions explain a failure.'
                type: string
              observedGeneration:
                description: Generation of the policy that the status describes.
                type: integer
              currentNodesRealized:
                description: Number of Nodes that enforce this generation.
                type: integer
              desiredNodesRealized:
                description: Number of Nodes that must enforce the policy.
                type: integer
              conditions:
                description: Latest observations of the state.
                type: array
                items:
                  description: A condition.
                  type: object
                  properties:
                    type:
                      description: 'Type of the condition: Realizable, RealizationFailure, WaitingForMulticluster,
                        ScopeIgnored, PeerFieldIgnored.'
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

# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: resourceexports.multicluster.crd.antrea.io
  labels:
    app: antrea
spec:
  group: multicluster.crd.antrea.io
  scope: Namespaced
  names:
    kind: ResourceExport
    plural: resourceexports
    singular: resourceexport
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: A resource that a member or an administrator publishes to the ClusterSet.
        type: object
        properties:
          spec:
            description: The resource.
            type: object
            properties:
              kind:
                description: Service, Endpoints, ClusterInfo, LabelIdentity or AntreaClusterNetworkPolicy.
                type: string
              name:
                description: Name of the resource.
                type: string
              namespace:
                description: Namespace of the resource.
                type: string
              raw:
                description: Unused.
                type: object
                properties:
                  data:
                    description: Unused.
                    type: string
                    format: byte
              clusterID:
                description: ID of the exporting cluster.
                type: string
              service:
                description: An exported Service.
                type: object
                properties:
                  serviceSpec:
                    description: Properties of the Service.
                    type: object
                    properties:
                      ports:
                        description: As in a Service.
                        type: array
                        x-kubernetes-list-type: map
                        x-kubernetes-list-map-keys:
                        - port
                        - protocol
                        items:
                          description: A port.
                          type: object
                          required:
                          - port
                          properties:
                            name:
                              description: Name of the port.
                              type: string
                            protocol:
                              description: As in a Service.
                              type: string
                              default: TCP
                            appProtocol:
                              description: Application protocol.
                              type: string
                            port:
                              description: Port number.
                              type: integer
                              format: int32
                            nodePort:
                              description: As in a Service.
                              type: integer
                              format: int32
                            targetPort:
                              description: As in a Service.
                              x-kubernetes-int-or-string: true
                      sessionAffinity:
                        description: None or ClientIP.
                        type: string
                      sessionAffinityConfig:
                        description: Settings of the session affinity.
                        type: object
                        properties:
                          clientIP:
                            description: Affinity by client address.
                            type: object
                            properties:
                              timeoutSeconds:
                                description: Duration of the affinity.
                                type: integer
                                format: int32
                      internalTrafficPolicy:
                        description: Cluster or Local.
                        type: string
                      trafficDistribution:
                        description: Preference for nearby endpoints.
                        type: string
                      ipFamilies:
                        description: IP families, in the order of the addresses.
                        type: array
                        maxItems: 2
                        items:
                          type: string
                      type:
                        description: As in a Service.
                        type: string
                      clusterIP:
                        description: As in a Service.
                        type: string
                      externalName:
                        description: As in a Service.
                        type: string
                      externalTrafficPolicy:
                        description: As in a Service.
                        type: string
                      ipFamilyPolicy:
                        description: As in a Service.
                        type: string
                      loadBalancerClass:
                        description: As in a Service.
                        type: string
                      loadBalancerIP:
                        description: As in a Service.
                        type: string
                      clusterIPs:
                        description: As in a Service.
                        type: array
                        items:
                          type: string
                      externalIPs:
                        description: As in a Service.
                        type: array
                        items:
                          type: string
                      loadBalancerSourceRanges:
                        description: As in a Service.
                        type: array
                        items:
                          type: string
                      allocateLoadBalancerNodePorts:
                        description: As in a Service.
                        type: boolean
                      publishNotReadyAddresses:
                        description: As in a Service.
                        type: boolean
                      healthCheckNodePort:
                        description: As in a Service.
                        type: integer
                        format: int32
                      selector:
                        description: As in a Service.
                        type: object
                        additionalProperties:
                          type: string
              endpoints:
                description: Endpoints of a Service.
                type: object
                properties:
                  subsets:
                    description: Endpoints, grouped by ports.
                    type: array
                    items:
                      description: Endpoints with the same ports.
                      type: object
                      properties:
                        addresses:
                          description: Ready endpoints.
                          type: array
                          items:
                            description: An endpoint.
                            type: object
                            required:
                            - ip
                            properties:
                              ip:
                                description: Address of a Pod, or the Service's ClusterIP.
                                type: string
                              hostname:
                                description: As in an Endpoints object.
                                type: string
                              nodeName:
                                description: As in an Endpoints object.
                                type: string
                              targetRef:
                                description: As in an Endpoints object.
                                type: object
                                properties:
                                  apiVersion:
                                    description: As in an Endpoints object.
                                    type: string
                                  fieldPath:
                                    description: As in an Endpoints object.
                                    type: string
                                  kind:
                                    description: As in an Endpoints object.
                                    type: string
                                  name:
                                    description: As in an Endpoints object.
                                    type: string
                                  namespace:
                                    description: As in an Endpoints object.
                                    type: string
                                  resourceVersion:
                                    description: As in an Endpoints object.
                                    type: string
                                  uid:
                                    description: As in an Endpoints object.
                                    type: string
                        notReadyAddresses:
                          description: Unused.
                          type: array
                          items:
                            description: An endpoint.
                            type: object
                            required:
                            - ip
                            properties:
                              ip:
                                description: Address of a Pod, or the Service's ClusterIP.
                                type: string
                              hostname:
                                description: As in an Endpoints object.
                                type: string
                              nodeName:
                                description: As in an Endpoints object.
                                type: string
                              targetRef:
                                description: As in an Endpoints object.
                                type: object
                                properties:
                                  apiVersion:
                                    description: As in an Endpoints object.
                                    type: string
                                  fieldPath:
                                    description: As in an Endpoints object.
                                    type: string
                                  kind:
                                    description: As in an Endpoints object.
                                    type: string
                                  name:
                                    description: As in an Endpoints object.
                                    type: string
                                  namespace:
                                    description: As in an Endpoints object.
                                    type: string
                                  resourceVersion:
                                    description: As in an Endpoints object.
                                    type: string
                                  uid:
                                    description: As in an Endpoints object.
                                    type: string
                        ports:
                          description: Ports of the endpoints.
                          type: array
                          items:
                            description: A port.
                            type: object
                            required:
                            - port
                            properties:
                              name:
                                description: Name of the port.
                                type: string
                              protocol:
                                description: TCP, UDP or SCTP.
                                type: string
                              appProtocol:
                                description: Application protocol.
                                type: string
                              port:
                                description: Port number.
                                type: integer
                                format: int32
              clusterInfo:
                description: How to reach a member cluster.
                type: object
                properties:
                  clusterID:
                    description: Cluster ID.
                    type: string
                  serviceCIDR:
                    description: Range of the cluster's ClusterIPs.
                    type: string
                  gatewayInfos:
                    description: Gateways, the elected one first.
                    type: array
                    items:
                      description: A gateway.
                      type: object
                      properties:
                        gatewayIP:
                          description: Address that other clusters send tunnels to.
                          type: string
                  podCIDRs:
                    description: Ranges of the cluster's Pods.
                    type: array
                    items:
                      type: string
                  wireGuard:
                    description: WireGuard settings of the gateway.
                    type: object
                    properties:
                      publicKey:
                        description: Public key, in base64.
                        type: string
              clusterNetworkPolicy:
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
                          description: Pods, in all Namespaces unless some are selected.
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
                          description: ClusterGroup, for its members.
                          type: string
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
                        serviceAccount:
                          description: ServiceAccount, for the Pods that run under it.
                          type: object
                          required:
                          - name
                          - namespace
                          properties:
                            name:
                              description: Name of the ServiceAccount.
                              type: string
                            namespace:
                              description: Namespace of the ServiceAccount.
                              type: string
                        service:
                          description: Service whose NodePort traffic is selected.
                          type: object
                          required:
                          - name
                          - namespace
                          properties:
                            name:
                              description: Name of the Service.
                              type: string
                            namespace:
                              description: Namespace of the Service.
                              type: string
                        nodeSelector:
                          description: Nodes themselves.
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
                                description: Pods, in all Namespaces unless some are selected.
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
                                description: ClusterGroup, for its members.
                                type: string
                              namespaces:
                                description: Namespaces in relation to that of the workload.
                                type: object
                                minProperties: 1
                                maxProperties: 1
                                properties:
                                  match:
                                    description: 'Self: the Namespace of the workload that the policy applies to.'
                                    type: string
                                    enum:
                                    - Self
                                  sameLabels:
                                    description: Labels that have one value in both Namespaces.
                                    type: array
                                    items:
                                      type: string
                              serviceAccount:
                                description: ServiceAccount, for the Pods that run under it.
                                type: object
                                required:
                                - name
                                - namespace
                                properties:
                                  name:
                                    description: Name of the ServiceAccount.
                                    type: string
                                  namespace:
                                    description: Namespace of the ServiceAccount.
                                    type: string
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
                                description: Pods, in all Namespaces unless some are selected.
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
                                description: ClusterGroup, for its members.
                                type: string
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
                              serviceAccount:
                                description: ServiceAccount, for the Pods that run under it.
                                type: object
                                required:
                                - name
                                - namespace
                                properties:
                                  name:
                                    description: Name of the ServiceAccount.
                                    type: string
                                  namespace:
                                    description: Namespace of the ServiceAccount.
                                    type: string
                              service:
                                description: Service whose NodePort traffic is selected.
                                type: object
                                required:
                                - name
                                - namespace
                                properties:
                                  name:
                                    description: Name of the Service.
                                    type: string
                                  namespace:
                                    description: Namespace of the Service.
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
                                description: Pods, in all Namespaces unless some are selected.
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
                                description: ClusterGroup, for its members.
                                type: string
                              namespaces:
                                description: Namespaces in relation to that of the workload.
                                type: object
                                minProperties: 1
                                maxProperties: 1
                                properties:
                                  match:
                                    description: 'Self: the Namespace of the workload that the policy applies to.'
                                    type: string
                                    enum:
                                    - Self
                                  sameLabels:
                                    description: Labels that have one value in both Namespaces.
                                    type: array
                                    items:
                                      type: string
                              serviceAccount:
                                description: ServiceAccount, for the Pods that run under it.
                                type: object
                                required:
                                - name
                                - namespace
                                properties:
                                  name:
                                    description: Name of the ServiceAccount.
                                    type: string
                                  namespace:
                                    description: Namespace of the ServiceAccount.
                                    type: string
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
                            - namespace
                            properties:
                              name:
                                description: Name of the Service.
                                type: string
                              namespace:
                                description: Namespace of the Service.
                                type: string
                              scope:
                                description: Whether the Service is of this cluster or of its ClusterSet.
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
                                description: Pods, in all Namespaces unless some are selected.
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
                                description: ClusterGroup, for its members.
                                type: string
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
                              serviceAccount:
                                description: ServiceAccount, for the Pods that run under it.
                                type: object
                                required:
                                - name
                                - namespace
                                properties:
                                  name:
                                    description: Name of the ServiceAccount.
                                    type: string
                                  namespace:
                                    description: Namespace of the ServiceAccount.
                                    type: string
              labelIdentity:
                description: Labels in use.
                type: object
                properties:
                  normalizedLabel:
                    description: Namespace and Pod labels.
                    type: string
              externalEntity:
                description: Unused.
                type: object
          status:
            description: The leader's result.
            type: object
            properties:
              conditions:
                description: Latest observations of the state.
                type: array
                items:
                  description: One aspect of the state.
                  type: object
                  properties:
                    type:
                      description: 'Aspect: Succeeded, Failure.'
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
                      format: date-time
    additionalPrinterColumns:
    - name: Cluster ID
      type: string
      jsonPath: .spec.clusterID
    - name: Kind
      type: string
      jsonPath: .spec.kind
    - name: Namespace
      type: string
      jsonPath: .spec.namespace
    - name: Name
      type: string
      jsonPath: .spec.name
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    subresources:
      status: {}

# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: egresses.crd.antrea.io
  labels:
    app: antrea
    served-by: antrea-controller
spec:
  group: crd.antrea.io
  scope: Cluster
  names:
    kind: Egress
    plural: egresses
    singular: egress
    shortNames:
    - eg
  versions:
  - name: v1beta1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: Sets the source IP of traffic from selected Pods that leaves the cluster.
        type: object
        required:
        - spec
        properties:
          spec:
            description: 'The desired state: an IP, a pool to allocate one from, or an IP in a pool.'
            type: object
            oneOf:
            - anyOf:
              - required:
                - egressIP
              - required:
                - externalIPPool
            - anyOf:
              - required:
                - egressIPs
              - required:
                - externalIPPools
            required:
            - appliedTo
            properties:
              appliedTo:
                description: Pods that use this Egress. Set one or both selectors; `{}` selects no Pods.
                type: object
                properties:
                  podSelector:
                    description: Selects Pods in all Namespaces, or in those of `namespaceSelector`.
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
                    description: Selects Namespaces. On its own, it selects all of their Pods.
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
              egressIP:
                description: 'Source IP of the traffic. With `externalIPPool`, it must be in that pool, and is allocated
                  if absent. Without a pool there is no failover: assign the IP to a Node yourself, or use a Node''s
                  own. Loopback, multicast and IPv6 link-local addresses, and 169.254.0.240/28, are not assigned.'
                type: string
                oneOf:
                - format: ipv4
                - format: ipv6
              egressIPs:
                description: Up to 16 distinct source IPs of either family, paired by index with `externalIPPools`.
                  An empty or missing entry is allocated from its pool. Without pools, assign the IPs to Nodes yourself.
                type: array
                items:
                  type: string
                  oneOf:
                  - maxLength: 0
                  - format: ipv4
                  - format: ipv6
              externalIPPool:
                description: Name of the ExternalIPPool that provides the IP and its Nodes.
                type: string
              externalIPPools:
                description: The ExternalIPPool of each entry of `egressIPs`. Repeat a pool to get several IPs from
                  it.
                type: array
                items:
                  type: string
              bandwidth:
                description: Rate limit for each Egress IP, shared by all of its Pods. Ignored without the agents'
                  feature gate EgressTrafficShaping.
                type: object
                required:
                - rate
                - burst
                properties:
                  rate:
                    description: 'Bits per second, as a quantity: 500k, 10M, 1Gi.'
                    type: string
                  burst:
                    description: Size of a burst in bits, as a quantity.
                    type: string
              destinations:
                description: 'Destinations that the Egress applies to: 1 to 100 CIDRs, including exceptions. Among
                  a Pod''s Egresses, the longest matching prefix wins. Default: all destinations.'
                type: array
                items:
                  description: A destination network.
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
                  required:
                  - cidr
              strictEnforcement:
                description: 'Drops the traffic while the Egress has no working address, instead of using another
                  Egress or the Node''s address. Default: `false`.'
                type: boolean
          status:
            description: The Egress IPs and their Nodes.
            type: object
            properties:
              egressNode:
                description: Node that has the address.
                type: string
              egressIP:
                description: Address in use. With `egressIPs`, the first that is on a Node.
                type: string
              assignments:
                description: State of each entry of `egressIPs`.
                type: array
                items:
                  description: An address.
                  type: object
                  properties:
                    egressIP:
                      description: The address.
                      type: string
                    egressNode:
                      description: Node that has the address.
                      type: string
                    message:
                      description: Why no Node has the address.
                      type: string
              allocatedIPs:
                description: Entries of `egressIPs` that are allocated from their pools.
                type: array
                items:
                  type: string
              cloudRefusedIPs:
                description: Entries of `egressIPs` that the cloud does not route to their Node.
                type: array
                items:
                  type: string
              conditions:
                description: Latest observations of the state.
                type: array
                items:
                  description: A condition.
                  type: object
                  properties:
                    type:
                      description: 'Type of the condition: IPAllocated, IPAssigned, IPConflict, Overruled.'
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
    - name: EgressIP
      type: string
      jsonPath: .status.egressIP
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    - name: Node
      type: string
      jsonPath: .status.egressNode
    subresources:
      status: {}
  - name: v1alpha2
    served: true
    storage: false
    deprecated: true
    deprecationWarning: crd.antrea.io/v1alpha2 Egress is deprecated; use crd.antrea.io/v1beta1 Egress
    schema:
      openAPIV3Schema:
        description: Sets the source IP of traffic from selected Pods that leaves the cluster.
        type: object
        required:
        - spec
        properties:
          spec:
            description: 'The desired state: an IP, a pool to allocate one from, or an IP in a pool.'
            type: object
            oneOf:
            - anyOf:
              - required:
                - egressIP
              - required:
                - externalIPPool
            - anyOf:
              - required:
                - egressIPs
              - required:
                - externalIPPools
            required:
            - appliedTo
            properties:
              appliedTo:
                description: Pods that use this Egress. Set one or both selectors; `{}` selects no Pods.
                type: object
                properties:
                  podSelector:
                    description: Selects Pods in all Namespaces, or in those of `namespaceSelector`.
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
                    description: Selects Namespaces. On its own, it selects all of their Pods.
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
              egressIP:
                description: 'Source IP of the traffic. With `externalIPPool`, it must be in that pool, and is allocated
                  if absent. Without a pool there is no failover: assign the IP to a Node yourself, or use a Node''s
                  own. Loopback, multicast and IPv6 link-local addresses, and 169.254.0.240/28, are not assigned.'
                type: string
                oneOf:
                - format: ipv4
                - format: ipv6
              egressIPs:
                description: Up to 16 distinct source IPs of either family, paired by index with `externalIPPools`.
                  An empty or missing entry is allocated from its pool. Without pools, assign the IPs to Nodes yourself.
                type: array
                items:
                  type: string
                  oneOf:
                  - maxLength: 0
                  - format: ipv4
                  - format: ipv6
              externalIPPool:
                description: Name of the ExternalIPPool that provides the IP and its Nodes.
                type: string
              externalIPPools:
                description: The ExternalIPPool of each entry of `egressIPs`. Repeat a pool to get several IPs from
                  it.
                type: array
                items:
                  type: string
              bandwidth:
                description: Rate limit for each Egress IP, shared by all of its Pods. Ignored without the agents'
                  feature gate EgressTrafficShaping.
                type: object
                required:
                - rate
                - burst
                properties:
                  rate:
                    description: 'Bits per second, as a quantity: 500k, 10M, 1Gi.'
                    type: string
                  burst:
                    description: Size of a burst in bits, as a quantity.
                    type: string
              destinations:
                description: 'Destinations that the Egress applies to: 1 to 100 CIDRs, including exceptions. Among
                  a Pod''s Egresses, the longest matching prefix wins. Default: all destinations.'
                type: array
                items:
                  description: A destination network.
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
                  required:
                  - cidr
              strictEnforcement:
                description: 'Drops the traffic while the Egress has no working address, instead of using another
                  Egress or the Node''s address. Default: `false`.'
                type: boolean
          status:
            description: The Egress IPs and their Nodes.
            type: object
            properties:
              egressNode:
                description: Node that has the address.
                type: string
              egressIP:
                description: Address in use. With `egressIPs`, the first that is on a Node.
                type: string
              assignments:
                description: State of each entry of `egressIPs`.
                type: array
                items:
                  description: An address.
                  type: object
                  properties:
                    egressIP:
                      description: The address.
                      type: string
                    egressNode:
                      description: Node that has the address.
                      type: string
                    message:
                      description: Why no Node has the address.
                      type: string
              allocatedIPs:
                description: Entries of `egressIPs` that are allocated from their pools.
                type: array
                items:
                  type: string
              cloudRefusedIPs:
                description: Entries of `egressIPs` that the cloud does not route to their Node.
                type: array
                items:
                  type: string
              conditions:
                description: Latest observations of the state.
                type: array
                items:
                  description: A condition.
                  type: object
                  properties:
                    type:
                      description: 'Type of the condition: IPAllocated, IPAssigned, IPConflict, Overruled.'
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
    - name: EgressIP
      type: string
      jsonPath: .status.egressIP
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    - name: Node
      type: string
      jsonPath: .status.egressNode
    subresources:
      status: {}
  conversion:
    strategy: Webhook
    webhook:
      conversionReviewVersions:
      - v1
      - v1beta1
      clientConfig:
        service:
          name: antrea
          namespace: kube-system
          path: /convert/egress
          port: 443

# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: externalippools.crd.antrea.io
  labels:
    app: antrea
    served-by: antrea-controller
spec:
  group: crd.antrea.io
  scope: Cluster
  names:
    kind: ExternalIPPool
    plural: externalippools
    singular: externalippool
    shortNames:
    - eip
  versions:
  - name: v1beta1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: Addresses assigned to Nodes, for Egresses and for Services of type LoadBalancer.
        type: object
        required:
        - spec
        properties:
          spec:
            description: The desired state.
            type: object
            required:
            - ipRanges
            - nodeSelector
            properties:
              ipRanges:
                description: Ranges to allocate from. They cannot overlap each other or another ExternalIPPool.
                  You can add ranges, but not change or remove them. The first and last address of a `cidr` are
                  not allocated, so write a single address as `start` and `end`.
                type: array
                items:
                  description: A range of addresses.
                  type: object
                  oneOf:
                  - required:
                    - cidr
                  - required:
                    - start
                    - end
                  properties:
                    cidr:
                      description: The range as a CIDR, such as `192.0.2.0/24`.
                      type: string
                      format: cidr
                    start:
                      description: First address of the range.
                      type: string
                      oneOf:
                      - format: ipv4
                      - format: ipv6
                    end:
                      description: Last address of the range, inclusive.
                      type: string
                      oneOf:
                      - format: ipv4
                      - format: ipv6
              subnetInfo:
                description: Subnet of the Egress IPs, if it differs from the Nodes' subnet. It must contain all
                  ranges. Requires the feature gate EgressSeparateSubnet.
                type: object
                required:
                - gateway
                - prefixLength
                properties:
                  gateway:
                    description: Gateway of the subnet.
                    type: string
                    oneOf:
                    - format: ipv4
                    - format: ipv6
                  prefixLength:
                    description: Prefix length of the subnet; at most 31 for IPv4.
                    type: integer
                    minimum: 1
                    maximum: 127
                  vlan:
                    description: 'VLAN ID of the subnet. Default: 0, which means untagged.'
                    type: integer
                    minimum: 0
                    maximum: 4094
              nodeSelector:
                description: Selects the Nodes that can hold the pool's addresses.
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
                    additionalProperties:
                      type: string
                      pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
          status:
            description: The observed state.
            type: object
            properties:
              usage:
                description: Usage of the pool.
                type: object
                properties:
                  total:
                    description: Number of allocatable addresses.
                    type: integer
                  used:
                    description: Number of allocated addresses.
                    type: integer
    additionalPrinterColumns:
    - name: Total
      type: integer
      jsonPath: .status.usage.total
    - name: Used
      type: integer
      jsonPath: .status.usage.used
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    subresources:
      status: {}
  - name: v1alpha2
    served: true
    storage: false
    deprecated: true
    deprecationWarning: crd.antrea.io/v1alpha2 ExternalIPPool is deprecated; use crd.antrea.io/v1beta1 ExternalIPPool
    schema:
      openAPIV3Schema:
        description: Addresses assigned to Nodes, for Egresses and for Services of type LoadBalancer.
        type: object
        required:
        - spec
        properties:
          spec:
            description: The desired state.
            type: object
            required:
            - ipRanges
            - nodeSelector
            properties:
              ipRanges:
                description: Ranges to allocate from. They cannot overlap each other or another ExternalIPPool.
                  You can add ranges, but not change or remove them. The first and last address of a `cidr` are
                  not allocated, so write a single address as `start` and `end`.
                type: array
                items:
                  description: A range of addresses.
                  type: object
                  oneOf:
                  - required:
                    - cidr
                  - required:
                    - start
                    - end
                  properties:
                    cidr:
                      description: The range as a CIDR, such as `192.0.2.0/24`.
                      type: string
                      format: cidr
                    start:
                      description: First address of the range.
                      type: string
                      oneOf:
                      - format: ipv4
                      - format: ipv6
                    end:
                      description: Last address of the range, inclusive.
                      type: string
                      oneOf:
                      - format: ipv4
                      - format: ipv6
              subnetInfo:
                description: Subnet of the Egress IPs, if it differs from the Nodes' subnet. It must contain all
                  ranges. Requires the feature gate EgressSeparateSubnet.
                type: object
                required:
                - gateway
                - prefixLength
                properties:
                  gateway:
                    description: Gateway of the subnet.
                    type: string
                    oneOf:
                    - format: ipv4
                    - format: ipv6
                  prefixLength:
                    description: Prefix length of the subnet; at most 31 for IPv4.
                    type: integer
                    minimum: 1
                    maximum: 127
                  vlan:
                    description: 'VLAN ID of the subnet. Default: 0, which means untagged.'
                    type: integer
                    minimum: 0
                    maximum: 4094
              nodeSelector:
                description: Selects the Nodes that can hold the pool's addresses.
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
                    additionalProperties:
                      type: string
                      pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
          status:
            description: The observed state.
            type: object
            properties:
              usage:
                description: Usage of the pool.
                type: object
                properties:
                  total:
                    description: Number of allocatable addresses.
                    type: integer
                  used:
                    description: Number of allocated addresses.
                    type: integer
    additionalPrinterColumns:
    - name: Total
      type: integer
      jsonPath: .status.usage.total
    - name: Used
      type: integer
      jsonPath: .status.usage.used
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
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
          path: /convert/externalippool
          port: 443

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
                description: Ranges that addresses are taken from.
                type: array
                items:
                  description: Either cidr, or start and end.
                  type: object
                  oneOf:
                  - required:
                    - cidr
                  - required:
                    - start
                    - end
                  properties:
                    cidr:
                      description: The range as address/prefix length.
                      type: string
                      format: cidr
                    start:
                      description: First address of the range.
                      type: string
                      oneOf:
                      - format: ipv4
                      - format: ipv6
                    end:
                      description: Last address of the range.
                      type: string
                      oneOf:
                      - format: ipv4
                      - format: ipv6
              subnetInfo:
                description: Subnet of the addresses, where it is not that of the Nodes.
                type: object
                required:
                - gateway
                - prefixLength
                properties:
                  gateway:
                    description: Router of the subnet.
                    type: string
                    oneOf:
                    - format: ipv4
                    - format: ipv6
                  prefixLength:
                    description: Length of the subnet's prefix.
                    type: integer
                    minimum: 1
                    maximum: 127
                  vlan:
                    description: VLAN of the subnet; 0 is none.
                    type: integer
                    minimum: 0
                    maximum: 4094
              nodeSelector:
                description: Nodes that may hold addresses of the pool.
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
          status:
            description: How the pool is used.
            type: object
            properties:
              usage:
                description: Usage of the pool.
                type: object
                properties:
                  total:
                    description: Allocatable addresses.
                    type: integer
                  used:
                    description: Allocated addresses.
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
                description: Ranges that addresses are taken from.
                type: array
                items:
                  description: Either cidr, or start and end.
                  type: object
                  oneOf:
                  - required:
                    - cidr
                  - required:
                    - start
                    - end
                  properties:
                    cidr:
                      description: The range as address/prefix length.
                      type: string
                      format: cidr
                    start:
                      description: First address of the range.
                      type: string
                      oneOf:
                      - format: ipv4
                      - format: ipv6
                    end:
                      description: Last address of the range.
                      type: string
                      oneOf:
                      - format: ipv4
                      - format: ipv6
              subnetInfo:
                description: Subnet of the addresses, where it is not that of the Nodes.
                type: object
                required:
                - gateway
                - prefixLength
                properties:
                  gateway:
                    description: Router of the subnet.
                    type: string
                    oneOf:
                    - format: ipv4
                    - format: ipv6
                  prefixLength:
                    description: Length of the subnet's prefix.
                    type: integer
                    minimum: 1
                    maximum: 127
                  vlan:
                    description: VLAN of the subnet; 0 is none.
                    type: integer
                    minimum: 0
                    maximum: 4094
              nodeSelector:
                description: Nodes that may hold addresses of the pool.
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
          status:
            description: How the pool is used.
            type: object
            properties:
              usage:
                description: Usage of the pool.
                type: object
                properties:
                  total:
                    description: Allocatable addresses.
                    type: integer
                  used:
                    description: Allocated addresses.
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

# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: ippools.crd.antrea.io
  labels:
    app: antrea
    served-by: antrea-controller
spec:
  group: crd.antrea.io
  scope: Cluster
  names:
    kind: IPPool
    plural: ippools
    singular: ippool
    shortNames:
    - ipp
  versions:
  - name: v1beta1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: Addresses for Pods in bridging mode and on secondary networks. Requires the feature gate AntreaIPAM.
          A pool with allocated addresses cannot be deleted.
        type: object
        required:
        - spec
        properties:
          spec:
            description: The desired state.
            type: object
            required:
            - ipRanges
            - subnetInfo
            properties:
              ipRanges:
                description: Ranges to allocate from. They must lie in the subnet, and cannot overlap each other
                  or another IPPool. You can add ranges, but not change or remove them.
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
                description: Subnet of all ranges.
                type: object
                required:
                - gateway
                - prefixLength
                properties:
                  gateway:
                    description: Gateway of the subnet. Cannot be changed.
                    type: string
                    oneOf:
                    - format: ipv4
                    - format: ipv6
                    x-kubernetes-validations:
                    - rule: self == oldSelf
                      message: gateway is immutable
                  prefixLength:
                    description: Prefix length of the subnet; at most 31 for IPv4. Cannot be changed.
                    type: integer
                    minimum: 1
                    maximum: 127
                    x-kubernetes-validations:
                    - rule: self == oldSelf
                      message: prefixLength is immutable
                  vlan:
                    description: 'VLAN ID of the subnet. Default: 0, which means untagged.'
                    type: integer
                    minimum: 0
                    maximum: 4094
          status:
            description: The pool's allocations.
            type: object
            properties:
              ipAddresses:
                description: Allocated addresses.
                type: array
                items:
                  description: One address.
                  type: object
                  properties:
                    ipAddress:
                      description: The address.
                      type: string
                    phase:
                      description: '`Allocated` while a Pod has the address. For a StatefulSet, `Preallocated` before
                        its first use, and `Reserved` afterwards.'
                      type: string
                    owner:
                      description: Owner of the address.
                      type: object
                      properties:
                        pod:
                          description: Pod that has the address.
                          type: object
                          properties:
                            name:
                              description: Name of the Pod.
                              type: string
                            namespace:
                              description: Namespace of the Pod.
                              type: string
                            containerID:
                              description: ID of the Pod's sandbox container.
                              type: string
                            ifName:
                              description: Interface of the Pod.
                              type: string
                            nodeName:
                              description: Node of the Pod. The agents of other Nodes cannot change this entry.
                              type: string
                        statefulSet:
                          description: StatefulSet that has the address.
                          type: object
                          properties:
                            name:
                              description: Name of the StatefulSet.
                              type: string
                            namespace:
                              description: Namespace of the StatefulSet.
                              type: string
                            index:
                              description: Index of the Pod in the StatefulSet.
                              type: integer
              releasedIPs:
                description: The last 1,024 addresses that were released, oldest first. They are reused in this
                  order, when no other address is free.
                type: array
                items:
                  type: string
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
    deprecationWarning: crd.antrea.io/v1alpha2 IPPool is deprecated; use crd.antrea.io/v1beta1 IPPool
    schema:
      openAPIV3Schema:
        description: Addresses for Pods in bridging mode and on secondary networks. Requires the feature gate AntreaIPAM.
          A pool with allocated addresses cannot be deleted.
        type: object
        required:
        - spec
        properties:
          spec:
            description: The desired state.
            type: object
            required:
            - ipVersion
            - ipRanges
            properties:
              ipVersion:
                description: IP family of the ranges.
                type: integer
                enum:
                - 4
                - 6
              ipRanges:
                description: Ranges with their subnet, which is the same for all.
                type: array
                items:
                  description: A range of addresses.
                  type: object
                  oneOf:
                  - required:
                    - cidr
                    - gateway
                    - prefixLength
                  - required:
                    - start
                    - end
                    - gateway
                    - prefixLength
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
                    gateway:
                      description: Gateway of the subnet.
                      type: string
                      oneOf:
                      - format: ipv4
                      - format: ipv6
                    prefixLength:
                      description: Length of the subnet's prefix.
                      type: integer
                      minimum: 1
                      maximum: 128
                    vlan:
                      description: 'VLAN ID of the subnet. Default: 0, which means untagged.'
                      type: integer
                      minimum: 0
                      maximum: 4094
          status:
            description: The pool's allocations.
            type: object
            properties:
              ipAddresses:
                description: Allocated addresses.
                type: array
                items:
                  description: One address.
                  type: object
                  properties:
                    ipAddress:
                      description: The address.
                      type: string
                    phase:
                      description: '`Allocated` while a Pod has the address. For a StatefulSet, `Preallocated` before
                        its first use, and `Reserved` afterwards.'
                      type: string
                    owner:
                      description: Owner of the address.
                      type: object
                      properties:
                        pod:
                          description: Pod that has the address.
                          type: object
                          properties:
                            name:
                              description: Name of the Pod.
                              type: string
                            namespace:
                              description: Namespace of the Pod.
                              type: string
                            containerID:
                              description: ID of the Pod's sandbox container.
                              type: string
                            ifName:
                              description: Interface of the Pod.
                              type: string
                            nodeName:
                              description: Node of the Pod. The agents of other Nodes cannot change this entry.
                              type: string
                        statefulSet:
                          description: StatefulSet that has the address.
                          type: object
                          properties:
                            name:
                              description: Name of the StatefulSet.
                              type: string
                            namespace:
                              description: Namespace of the StatefulSet.
                              type: string
                            index:
                              description: Index of the Pod in the StatefulSet.
                              type: integer
              releasedIPs:
                description: The last 1,024 addresses that were released, oldest first. They are reused in this
                  order, when no other address is free.
                type: array
                items:
                  type: string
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
          path: /convert/ippool
          port: 443

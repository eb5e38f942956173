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
        description: The source address with which Pods' traffic leaves the cluster.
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
                description: Pods that use this Egress.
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
                    description: Namespaces in which Pods are selected.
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
              egressIP:
                description: Source address that the traffic gets.
                type: string
                oneOf:
                - format: ipv4
                - format: ipv6
              egressIPs:
                description: Several source addresses, paired by index with externalIPPools.
                type: array
                items:
                  type: string
                  oneOf:
                  - maxLength: 0
                  - format: ipv4
                  - format: ipv6
              externalIPPool:
                description: ExternalIPPool that the address belongs to.
                type: string
              externalIPPools:
                description: The ExternalIPPool of each address. A pool can be repeated.
                type: array
                items:
                  type: string
              bandwidth:
                description: Limit for the traffic of all Pods that share an address.
                type: object
                required:
                - rate
                - burst
                properties:
                  rate:
                    description: 'Bits per second, as a quantity: 500k, 10M, 1Gi.'
                    type: string
                  burst:
                    description: Bits that may pass at once, as a quantity.
                    type: string
              destinations:
                description: Destinations that the Egress applies to; all by default. The longest prefix wins.
                type: array
                items:
                  description: A destination network.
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
                  required:
                  - cidr
              strictEnforcement:
                description: Drop the traffic while the Egress has no working address.
                type: boolean
          status:
            description: Where the traffic leaves.
            type: object
            properties:
              egressNode:
                description: Node that has the address.
                type: string
              egressIP:
                description: Address in use. With egressIPs, the first that is on a Node.
                type: string
              assignments:
                description: The state of each of egressIPs.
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
                description: Those of egressIPs that their pools have allocated to this Egress.
                type: array
                items:
                  type: string
              cloudRefusedIPs:
                description: Those of egressIPs that the cloud does not deliver to their Node.
                type: array
                items:
                  type: string
              conditions:
                description: Latest observations of the state.
                type: array
                items:
                  description: One aspect of the state.
                  type: object
                  properties:
                    type:
                      description: 'Aspect: IPAllocated, IPAssigned, Overruled.'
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
        description: The source address with which Pods' traffic leaves the cluster.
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
                description: Pods that use this Egress.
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
                    description: Namespaces in which Pods are selected.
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
              egressIP:
                description: Source address that the traffic gets.
                type: string
                oneOf:
                - format: ipv4
                - format: ipv6
              egressIPs:
                description: Several source addresses, paired by index with externalIPPools.
                type: array
                items:
                  type: string
                  oneOf:
                  - maxLength: 0
                  - format: ipv4
                  - format: ipv6
              externalIPPool:
                description: ExternalIPPool that the address belongs to.
                type: string
              externalIPPools:
                description: The ExternalIPPool of each address. A pool can be repeated.
                type: array
                items:
                  type: string
              bandwidth:
                description: Limit for the traffic of all Pods that share an address.
                type: object
                required:
                - rate
                - burst
                properties:
                  rate:
                    description: 'Bits per second, as a quantity: 500k, 10M, 1Gi.'
                    type: string
                  burst:
                    description: Bits that may pass at once, as a quantity.
                    type: string
              destinations:
                description: Destinations that the Egress applies to; all by default. The longest prefix wins.
                type: array
                items:
                  description: A destination network.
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
                  required:
                  - cidr
              strictEnforcement:
                description: Drop the traffic while the Egress has no working address.
                type: boolean
          status:
            description: Where the traffic leaves.
            type: object
            properties:
              egressNode:
                description: Node that has the address.
                type: string
              egressIP:
                description: Address in use. With egressIPs, the first that is on a Node.
                type: string
              assignments:
                description: The state of each of egressIPs.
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
                description: Those of egressIPs that their pools have allocated to this Egress.
                type: array
                items:
                  type: string
              cloudRefusedIPs:
                description: Those of egressIPs that the cloud does not deliver to their Node.
                type: array
                items:
                  type: string
              conditions:
                description: Latest observations of the state.
                type: array
                items:
                  description: One aspect of the state.
                  type: object
                  properties:
                    type:
                      description: 'Aspect: IPAllocated, IPAssigned, Overruled.'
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

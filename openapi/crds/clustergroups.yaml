# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: clustergroups.crd.antrea.io
  labels:
    app: antrea
spec:
  group: crd.antrea.io
  scope: Cluster
  names:
    kind: ClusterGroup
    plural: clustergroups
    singular: clustergroup
    shortNames:
    - cg
  versions:
  - name: v1beta1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: Workloads or addresses under a name that policies use.
        type: object
        properties:
          spec:
            description: One way of selecting, or a Namespace selector with one for Pods or ExternalEntities.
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
                description: Namespaces in which members are selected.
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
              externalEntitySelector:
                description: ExternalEntities.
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
                description: Nodes.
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
              ipBlocks:
                description: Ranges of addresses.
                type: array
                items:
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
              serviceReference:
                description: Service whose endpoints are selected.
                type: object
                properties:
                  name:
                    description: Name of the Service.
                    type: string
                  namespace:
                    description: Namespace of the Service.
                    type: string
              childGroups:
                description: ClusterGroups whose members this one has too. They have no children themselves.
                type: array
                items:
                  type: string
          status:
            description: The observed state.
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
                      description: 'Aspect: GroupMembersComputed.'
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
    subresources:
      status: {}

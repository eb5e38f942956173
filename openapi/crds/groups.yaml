# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: groups.crd.antrea.io
spec:
  group: crd.antrea.io
  scope: Namespaced
  names:
    kind: Group
    plural: groups
    singular: group
    shortNames:
    - grp
  versions:
  - name: v1beta1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: A named set of workloads or IP ranges for the Antrea NetworkPolicies of its Namespace.
        type: object
        properties:
          spec:
            description: The members. Set one field, or `namespaceSelector` with either `podSelector` or `externalEntitySelector`.
              An empty spec selects all Pods of the Namespace.
            type: object
            properties:
              podSelector:
                description: Selects Pods in the Group's Namespace, or in those of `namespaceSelector`.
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
                  matchLabels:
                    description: Labels that an object must have, with these values.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
              namespaceSelector:
                description: Selects the Namespaces of the members. On its own, it selects all of their Pods.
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
                  matchLabels:
                    description: Labels that an object must have, with these values.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
              externalEntitySelector:
                description: Selects ExternalEntities in the Group's Namespace, or in those of `namespaceSelector`.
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
                  matchLabels:
                    description: Labels that an object must have, with these values.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
              ipBlocks:
                description: IP ranges, either all unicast or all multicast. They have no effect in `appliedTo`.
                type: array
                items:
                  description: A range of addresses.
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
              serviceReference:
                description: Selects the Pods that match this Service's selector. A Service without a selector has
                  no members. In a Group, the Namespace defaults to the Group's.
                type: object
                properties:
                  name:
                    description: Name of the Service.
                    type: string
                  namespace:
                    description: Namespace of the Service.
                    type: string
              childGroups:
                description: Names of Groups whose members to include. They cannot have `childGroups` themselves.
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
                  description: A condition.
                  type: object
                  properties:
                    type:
                      description: 'Type of the condition: GroupMembersComputed.'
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
    subresources:
      status: {}

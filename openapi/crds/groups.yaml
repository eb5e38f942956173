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
        description: Workloads or addresses of a Namespace under a name that policies use.
        type: object
        properties:
          spec:
            description: One way of selecting, or a Namespace selector with one for Pods or ExternalEntities.
            type: object
            properties:
              podSelector:
                description: Pods.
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
                  matchLabels:
                    description: Labels that must all be there.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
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
                  matchLabels:
                    description: Labels that must all be there.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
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
                  matchLabels:
                    description: Labels that must all be there.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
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
                description: Groups whose members this one has too. They have no children themselves.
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

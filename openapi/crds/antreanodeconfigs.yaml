# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: antreanodeconfigs.crd.antrea.io
  labels:
    app: antrea
spec:
  group: crd.antrea.io
  scope: Cluster
  names:
    kind: AntreaNodeConfig
    plural: antreanodeconfigs
    singular: antreanodeconfig
    shortNames:
    - anc
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: Configures the secondary network bridge of selected Nodes. If several select a Node, the oldest
          applies.
        type: object
        required:
        - spec
        properties:
          spec:
            description: The desired state.
            type: object
            required:
            - nodeSelector
            properties:
              nodeSelector:
                description: Selects the Nodes to configure.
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
                    x-kubernetes-preserve-unknown-fields: true
              secondaryNetwork:
                description: Settings for secondary networks.
                type: object
                properties:
                  ovsBridges:
                    description: OVS bridges for secondary networks.
                    type: array
                    maxItems: 1
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys:
                    - bridgeName
                    x-kubernetes-validations:
                    - rule: oldSelf.all(o, self.exists(s, s.bridgeName == o.bridgeName))
                      message: bridgeName is immutable — existing bridge names cannot be removed or renamed
                    items:
                      description: An OVS bridge.
                      type: object
                      required:
                      - bridgeName
                      properties:
                        bridgeName:
                          description: Name of the bridge. Cannot be changed.
                          type: string
                          minLength: 1
                          maxLength: 15
                          pattern: ^[a-zA-Z0-9._-]+$
                        physicalInterfaces:
                          description: Interfaces that are ports of the bridge.
                          type: array
                          maxItems: 8
                          x-kubernetes-list-type: map
                          x-kubernetes-list-map-keys:
                          - name
                          items:
                            description: An interface of the Node.
                            type: object
                            required:
                            - name
                            properties:
                              name:
                                description: Name of the interface.
                                type: string
                                minLength: 1
                                maxLength: 15
                                pattern: ^[a-zA-Z0-9._-]+$
                              allowedVLANs:
                                description: 'VLAN IDs or ranges up to 4094 that the interface carries, such as
                                  `100-200`. Include `0` for untagged networks. Default: all.'
                                type: array
                                items:
                                  type: string
                                  pattern: ^((?:[0-9]{1,3}|[1-3][0-9]{3}|40[0-8][0-9]|409[0-4])|(?:[0-9]{1,3}|[1-3][0-9]{3}|40[0-8][0-9]|409[0-4])-(?:[0-9]{1,3}|[1-3][0-9]{3}|40[0-8][0-9]|409[0-4]))$
                                x-kubernetes-list-type: set
                        enableMulticastSnooping:
                          description: Enables multicast snooping on the bridge.
                          type: boolean
                          default: false
    additionalPrinterColumns:
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp

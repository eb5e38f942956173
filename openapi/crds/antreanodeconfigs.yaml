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
        description: Configuration of Nodes chosen by their labels. The oldest that matches a Node applies.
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
                description: Nodes that this applies to.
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
                    x-kubernetes-preserve-unknown-fields: true
              secondaryNetwork:
                description: Networks besides the Pods' own.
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
                                description: 'VLANs that the interface carries: 7, 100-200.'
                                type: array
                                items:
                                  type: string
                                  pattern: ^((?:[0-9]{1,3}|[1-3][0-9]{3}|40[0-8][0-9]|409[0-4])|(?:[0-9]{1,3}|[1-3][0-9]{3}|40[0-8][0-9]|409[0-4])-(?:[0-9]{1,3}|[1-3][0-9]{3}|40[0-8][0-9]|409[0-4]))$
                                x-kubernetes-list-type: set
                        enableMulticastSnooping:
                          description: Whether the bridge learns multicast members.
                          type: boolean
                          default: false
    additionalPrinterColumns:
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp

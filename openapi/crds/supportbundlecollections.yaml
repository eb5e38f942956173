# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: supportbundlecollections.crd.antrea.io
spec:
  group: crd.antrea.io
  scope: Cluster
  names:
    kind: SupportBundleCollection
    plural: supportbundlecollections
    singular: supportbundlecollection
    shortNames:
    - sbc
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: A request to collect logs and state of Nodes.
        type: object
        properties:
          spec:
            description: The desired state.
            type: object
            anyOf:
            - required:
              - nodes
            - required:
              - externalNodes
            required:
            - fileServer
            - authentication
            properties:
              nodes:
                description: Nodes whose bundles are collected; all of them by default.
                type: object
                properties:
                  nodeNames:
                    description: Nodes by name.
                    type: array
                    items:
                      type: string
                  nodeSelector:
                    description: Nodes by label.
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
              externalNodes:
                description: ExternalNodes whose bundles are collected; all of them by default.
                type: object
                required:
                - namespace
                properties:
                  namespace:
                    description: Namespace of the ExternalNodes.
                    type: string
                  nodeNames:
                    description: ExternalNodes by name.
                    type: array
                    items:
                      type: string
                  nodeSelector:
                    description: ExternalNodes by label.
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
              expirationMinutes:
                description: Minutes until the collection is given up.
                type: integer
                default: 60
              sinceTime:
                description: 'How far the logs go back: 30m, 2h.'
                type: string
                format: duration
              fileServer:
                description: Where the bundles are sent.
                type: object
                properties:
                  url:
                    description: Address of the file server.
                    type: string
                  hostPublicKey:
                    description: The server's SSH public key in wire format.
                    type: string
                    format: byte
              authentication:
                description: How to log in to the file server.
                type: object
                properties:
                  authType:
                    description: How to log in.
                    type: string
                    enum:
                    - BearerToken
                    - APIKey
                    - BasicAuthentication
                  authSecret:
                    description: Secret with the credentials.
                    type: object
                    properties:
                      name:
                        description: Name of the Secret.
                        type: string
                      namespace:
                        description: Namespace of the Secret.
                        type: string
          status:
            description: Progress of the collection.
            type: object
            properties:
              collectedNodes:
                description: Nodes whose bundle was collected.
                type: integer
              desiredNodes:
                description: Nodes whose bundle is requested.
                type: integer
              conditions:
                description: Latest observations of the state.
                type: array
                items:
                  description: One aspect of the state.
                  type: object
                  properties:
                    type:
                      description: 'Aspect: Started, BundleCollected, CollectionFailure, Completed.'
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

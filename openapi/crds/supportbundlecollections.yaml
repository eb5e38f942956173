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
        description: A request to upload the logs and state of Nodes to a file server. Requires the feature gate
          SupportBundleCollection.
        type: object
        properties:
          spec:
            description: The request. It cannot be changed once the collection has started.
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
                description: 'Nodes to collect from: those that match `nodeNames` or `nodeSelector`, or all if neither
                  is set. Without this field, no Node is selected.'
                type: object
                properties:
                  nodeNames:
                    description: Names of Nodes. Unknown names are ignored.
                    type: array
                    items:
                      type: string
                  nodeSelector:
                    description: Selects Nodes by label.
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
                              description: Label values. `In` and `NotIn` need at least one; the other operators
                                take none.
                              type: array
                              items:
                                type: string
                                pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                      matchLabels:
                        description: Labels that an object must have, with these values.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
              externalNodes:
                description: 'ExternalNodes to collect from: those that match `nodeNames` or `nodeSelector`, or
                  all if neither is set. Without this field, no ExternalNode is selected.'
                type: object
                required:
                - namespace
                properties:
                  namespace:
                    description: Namespace of the ExternalNodes.
                    type: string
                  nodeNames:
                    description: Names of ExternalNodes. Unknown names are ignored.
                    type: array
                    items:
                      type: string
                  nodeSelector:
                    description: Selects ExternalNodes by label.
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
                              description: Label values. `In` and `NotIn` need at least one; the other operators
                                take none.
                              type: array
                              items:
                                type: string
                                pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                      matchLabels:
                        description: Labels that an object must have, with these values.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
              expirationMinutes:
                description: Minutes from creation after which unfinished Nodes count as failed.
                type: integer
                default: 60
              sinceTime:
                description: 'Maximum age of log files, such as `30m` or `2h`. Default: no limit.'
                type: string
                format: duration
              fileServer:
                description: SFTP server that agents upload the bundles to.
                type: object
                properties:
                  url:
                    description: An existing directory, as `sftp://HOST:PORT/DIRECTORY`.
                    type: string
                  hostPublicKey:
                    description: 'The server''s SSH host key: the second word of its public key file. Without it,
                      any server is trusted.'
                    type: string
                    format: byte
              authentication:
                description: Credentials for the file server.
                type: object
                properties:
                  authType:
                    description: Authentication method. Uploads succeed only with `BasicAuthentication`.
                    type: string
                    enum:
                    - BearerToken
                    - APIKey
                    - BasicAuthentication
                  authSecret:
                    description: Secret with the keys `username` and `password`. Set both its name and its Namespace.
                      You and the controller need permission to get it.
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
                description: Number of Nodes that have uploaded a bundle.
                type: integer
              desiredNodes:
                description: Number of selected Nodes.
                type: integer
              conditions:
                description: '`Started`: the agents have the request; if False, the message says what is missing,
                  and the controller retries. `BundleCollected`: at least one bundle was uploaded. `CollectionFailure`:
                  some were not; the message lists the Nodes and reasons. `Completed`: the collection has ended.'
                type: array
                items:
                  description: A condition.
                  type: object
                  properties:
                    type:
                      description: 'Type of the condition: Started, BundleCollected, CollectionFailure, Completed.'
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

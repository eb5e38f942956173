# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: externalnodes.crd.antrea.io
  labels:
    app: antrea
spec:
  group: crd.antrea.io
  scope: Namespaced
  names:
    kind: ExternalNode
    plural: externalnodes
    singular: externalnode
    shortNames:
    - en
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: A machine outside the cluster on which an agent enforces policies.
        type: object
        required:
        - spec
        properties:
          spec:
            description: The desired state.
            type: object
            required:
            - interfaces
            properties:
              interfaces:
                description: The one interface on which policies are enforced.
                type: array
                minItems: 1
                maxItems: 1
                items:
                  description: An interface.
                  type: object
                  properties:
                    ips:
                      description: Addresses of the interface. Without them, the condition Valid is False.
                      type: array
                      minItems: 1
                      items:
                        type: string
                        oneOf:
                        - format: ipv4
                        - format: ipv6
                    name:
                      description: Name of the interface, such as `eth0`.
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
                      description: 'Type of the condition: Valid, InterfaceReady.'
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

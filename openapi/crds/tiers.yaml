# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: tiers.crd.antrea.io
  labels:
    app: antrea
spec:
  group: crd.antrea.io
  scope: Cluster
  names:
    kind: Tier
    plural: tiers
    singular: tier
    shortNames:
    - tr
  versions:
  - name: v1beta1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: 'A rank that policies belong to: all of one tier go before all of the next.'
        type: object
        properties:
          spec:
            description: The desired state.
            type: object
            required:
            - priority
            properties:
              priority:
                description: 'Order among the tiers: lower goes first.'
                type: integer
                minimum: 0
                maximum: 255
              description:
                description: What the tier is for.
                type: string
    additionalPrinterColumns:
    - name: Priority
      type: integer
      jsonPath: .spec.priority
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp

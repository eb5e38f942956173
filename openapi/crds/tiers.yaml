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
        description: A level of precedence for Antrea policies. All policies of one Tier are evaluated before those
          of the next. A cluster can have 20 Tiers, including the built-in ones. You cannot delete a built-in Tier,
          or one that a policy uses.
        type: object
        properties:
          spec:
            description: The desired state.
            type: object
            required:
            - priority
            properties:
              priority:
                description: 'Order among the Tiers: lower values are evaluated first. Must be unique, and cannot
                  be changed. 251, 252, 254 and 255 are reserved, as is 220 with the feature gate ClusterNetworkPolicy.
                  The built-in Tiers are `emergency` (50), `securityops` (100), `networkops` (150), `platform` (200),
                  `application` (250), `baseline` (253).'
                type: integer
                minimum: 0
                maximum: 255
              description:
                description: Free text that describes the Tier's purpose.
                type: string
    additionalPrinterColumns:
    - name: Priority
      type: integer
      jsonPath: .spec.priority
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp

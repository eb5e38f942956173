# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: labelidentities.multicluster.crd.antrea.io
  labels:
    app: antrea
spec:
  group: multicluster.crd.antrea.io
  scope: Cluster
  names:
    kind: LabelIdentity
    plural: labelidentities
    singular: labelidentity
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: The ID of a set of labels that Pods in the ClusterSet have.
        type: object
        properties:
          spec:
            description: A set of labels and its ID.
            type: object
            properties:
              label:
                description: Namespace and Pod labels.
                type: string
              id:
                description: ID that tunnel packets carry.
                type: integer
                format: int32
    additionalPrinterColumns:
    - name: Label
      type: string
      jsonPath: .spec.label
    - name: ID
      type: string
      jsonPath: .spec.id
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp

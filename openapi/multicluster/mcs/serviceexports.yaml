# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: serviceexports.multicluster.x-k8s.io
  labels:
    multicluster.x-k8s.io/release-version: v0.5.2
    multicluster.x-k8s.io/crd-schema-revision: '0'
spec:
  group: multicluster.x-k8s.io
  scope: Namespaced
  names:
    kind: ServiceExport
    plural: serviceexports
    singular: serviceexport
    shortNames:
    - svcex
    - svcexport
  versions:
  - name: v1alpha1
    served: true
    storage: false
    schema:
      openAPIV3Schema:
        description: Exports the Service of the same name to the ClusterSet.
        type: object
        properties:
          spec:
            description: Metadata to export.
            type: object
            properties:
              exportedLabels:
                description: Labels for the ServiceImport.
                type: object
                additionalProperties:
                  type: string
              exportedAnnotations:
                description: Annotations for the ServiceImport.
                type: object
                additionalProperties:
                  type: string
          status:
            description: State of the export.
            type: object
            properties:
              conditions:
                description: Latest observations of the state.
                type: array
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys:
                - type
                items:
                  description: A condition.
                  type: object
                  required:
                  - type
                  - status
                  - reason
                  - message
                  - lastTransitionTime
                  properties:
                    type:
                      description: 'Type of the condition: Valid, Ready, Conflict.'
                      type: string
                      maxLength: 316
                    status:
                      description: Whether the condition holds.
                      type: string
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                      minLength: 1
                      maxLength: 1024
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                    message:
                      description: Human-readable explanation of the status.
                      type: string
                      maxLength: 32768
                    lastTransitionTime:
                      description: When the status last changed.
                      type: string
                      format: date-time
                    observedGeneration:
                      description: Generation that the condition describes.
                      type: integer
                      minimum: 0
                      format: int64
    additionalPrinterColumns:
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    subresources:
      status: {}
  - name: v1beta1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: Exports the Service of the same name to the ClusterSet.
        type: object
        properties:
          spec:
            description: Metadata to export.
            type: object
            properties:
              exportedLabels:
                description: Labels for the ServiceImport.
                type: object
                additionalProperties:
                  type: string
              exportedAnnotations:
                description: Annotations for the ServiceImport.
                type: object
                additionalProperties:
                  type: string
          status:
            description: State of the export.
            type: object
            properties:
              conditions:
                description: Latest observations of the state.
                type: array
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys:
                - type
                items:
                  description: A condition.
                  type: object
                  required:
                  - type
                  - status
                  - reason
                  - message
                  - lastTransitionTime
                  properties:
                    type:
                      description: 'Type of the condition: Valid, Ready, Conflict.'
                      type: string
                      maxLength: 316
                    status:
                      description: Whether the condition holds.
                      type: string
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                    reason:
                      description: Machine-readable reason for the status.
                      type: string
                      minLength: 1
                      maxLength: 1024
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                    message:
                      description: Human-readable explanation of the status.
                      type: string
                      maxLength: 32768
                    lastTransitionTime:
                      description: When the status last changed.
                      type: string
                      format: date-time
                    observedGeneration:
                      description: Generation that the condition describes.
                      type: integer
                      minimum: 0
                      format: int64
    additionalPrinterColumns:
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    subresources:
      status: {}

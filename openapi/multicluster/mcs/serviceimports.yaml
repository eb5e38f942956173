# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: serviceimports.multicluster.x-k8s.io
  labels:
    multicluster.x-k8s.io/release-version: v0.5.2
    multicluster.x-k8s.io/crd-schema-revision: '0'
spec:
  group: multicluster.x-k8s.io
  scope: Namespaced
  names:
    kind: ServiceImport
    plural: serviceimports
    singular: serviceimport
    shortNames:
    - svcim
    - svcimport
  versions:
  - name: v1alpha1
    served: true
    storage: false
    schema:
      openAPIV3Schema:
        description: A Service that clusters of the ClusterSet export.
        type: object
        properties:
          spec:
            description: Merged properties of the exported Services.
            type: object
            required:
            - type
            - ports
            properties:
              type:
                description: Whether the Service has an address.
                type: string
                enum:
                - ClusterSetIP
                - Headless
              ports:
                description: Ports of all exporting clusters.
                type: array
                items:
                  description: A port.
                  type: object
                  required:
                  - port
                  properties:
                    name:
                      description: Name of the port.
                      type: string
                    protocol:
                      description: TCP, UDP or SCTP.
                      type: string
                    appProtocol:
                      description: Application protocol.
                      type: string
                    port:
                      description: Port number.
                      type: integer
                      format: int32
              ips:
                description: Addresses of the Service in this cluster.
                type: array
                maxItems: 2
                items:
                  type: string
              sessionAffinity:
                description: None or ClientIP.
                type: string
              sessionAffinityConfig:
                description: Settings of the session affinity.
                type: object
                properties:
                  clientIP:
                    description: Affinity by client address.
                    type: object
                    properties:
                      timeoutSeconds:
                        description: Duration of the affinity, in seconds.
                        type: integer
                        format: int32
              internalTrafficPolicy:
                description: Cluster or Local.
                type: string
              trafficDistribution:
                description: Preference for nearby endpoints.
                type: string
              ipFamilies:
                description: IP families, in the order of the addresses.
                type: array
                maxItems: 2
                items:
                  type: string
          status:
            description: State of the import.
            type: object
            properties:
              clusters:
                description: Clusters that export the Service.
                type: array
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys:
                - cluster
                items:
                  description: An exporting cluster.
                  type: object
                  required:
                  - cluster
                  properties:
                    cluster:
                      description: Cluster ID.
                      type: string
              endpointSliceObjects:
                description: Whether EndpointSlices list the endpoints.
                type: string
                enum:
                - Present
                - Absent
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
                      description: 'Type of the condition: Ready.'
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
    - name: Type
      type: string
      jsonPath: .spec.type
    - name: IP
      type: string
      jsonPath: .spec.ips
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
        description: A Service that clusters of the ClusterSet export.
        type: object
        properties:
          spec:
            description: Merged properties of the exported Services.
            type: object
            required:
            - type
            - ports
            properties:
              type:
                description: Whether the Service has an address.
                type: string
                enum:
                - ClusterSetIP
                - Headless
              ports:
                description: Ports of all exporting clusters.
                type: array
                items:
                  description: A port.
                  type: object
                  required:
                  - port
                  properties:
                    name:
                      description: Name of the port.
                      type: string
                    protocol:
                      description: TCP, UDP or SCTP.
                      type: string
                    appProtocol:
                      description: Application protocol.
                      type: string
                    port:
                      description: Port number.
                      type: integer
                      format: int32
              ips:
                description: Addresses of the Service in this cluster.
                type: array
                maxItems: 2
                items:
                  type: string
              sessionAffinity:
                description: None or ClientIP.
                type: string
              sessionAffinityConfig:
                description: Settings of the session affinity.
                type: object
                properties:
                  clientIP:
                    description: Affinity by client address.
                    type: object
                    properties:
                      timeoutSeconds:
                        description: Duration of the affinity, in seconds.
                        type: integer
                        format: int32
              internalTrafficPolicy:
                description: Cluster or Local.
                type: string
              trafficDistribution:
                description: Preference for nearby endpoints.
                type: string
              ipFamilies:
                description: IP families, in the order of the addresses.
                type: array
                maxItems: 2
                items:
                  type: string
          status:
            description: State of the import.
            type: object
            properties:
              clusters:
                description: Clusters that export the Service.
                type: array
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys:
                - cluster
                items:
                  description: An exporting cluster.
                  type: object
                  required:
                  - cluster
                  properties:
                    cluster:
                      description: Cluster ID.
                      type: string
              endpointSliceObjects:
                description: Whether EndpointSlices list the endpoints.
                type: string
                enum:
                - Present
                - Absent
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
                      description: 'Type of the condition: Ready.'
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
    - name: Type
      type: string
      jsonPath: .spec.type
    - name: IP
      type: string
      jsonPath: .spec.ips
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    subresources:
      status: {}

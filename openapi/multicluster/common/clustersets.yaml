# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: clustersets.multicluster.crd.antrea.io
  labels:
    app: antrea
spec:
  group: multicluster.crd.antrea.io
  scope: Namespaced
  names:
    kind: ClusterSet
    plural: clustersets
    singular: clusterset
  versions:
  - name: v1alpha1
    served: true
    storage: false
    schema:
      openAPIV3Schema:
        description: Makes this cluster the leader or a member of the ClusterSet with this name.
        type: object
        properties:
          spec:
            description: This cluster and its leader.
            type: object
            required:
            - leaders
            properties:
              namespace:
                description: Namespace of the ClusterSet in the leader cluster.
                type: string
              members:
                description: Unused.
                type: array
                items:
                  description: A member cluster.
                  type: object
                  properties:
                    clusterID:
                      description: Cluster ID.
                      type: string
                    server:
                      description: URL of the cluster's Kubernetes API.
                      type: string
                    secret:
                      description: Secret in this Namespace with the token and ca.crt for that API.
                      type: string
                    serviceAccount:
                      description: Unused.
                      type: string
              leaders:
                description: The leader cluster. Its `clusterID` cannot be changed.
                type: array
                minItems: 1
                maxItems: 1
                items:
                  description: A cluster.
                  type: object
                  properties:
                    clusterID:
                      description: Cluster ID.
                      type: string
                    server:
                      description: URL of the cluster's Kubernetes API.
                      type: string
                    secret:
                      description: Secret in this Namespace with the token and ca.crt for that API.
                      type: string
                    serviceAccount:
                      description: Unused.
                      type: string
          status:
            description: State of the members, or of a member's connection to the leader.
            type: object
            properties:
              totalClusters:
                description: Clusters in clusterStatuses.
                type: integer
                format: int32
              readyClusters:
                description: Clusters that are connected.
                type: integer
                format: int32
              observedGeneration:
                description: Generation that the status describes.
                type: integer
                format: int64
              conditions:
                description: Latest observations of the state.
                type: array
                items:
                  description: A condition.
                  type: object
                  properties:
                    type:
                      description: 'Type of the condition: Ready, GatewaysValid, PodRangesAnnounced.'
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
                      format: date-time
              clusterStatuses:
                description: State by cluster.
                type: array
                items:
                  description: State of one cluster.
                  type: object
                  properties:
                    clusterID:
                      description: Cluster ID.
                      type: string
                    conditions:
                      description: Latest observations of the state.
                      type: array
                      items:
                        description: A condition.
                        type: object
                        properties:
                          type:
                            description: 'Type of the condition: Ready, IsLeader.'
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
                            format: date-time
    additionalPrinterColumns:
    - name: Leader Cluster Namespace
      type: string
      jsonPath: .spec.namespace
    - name: Total Clusters
      type: string
      jsonPath: .status.totalClusters
    - name: Ready Clusters
      type: string
      jsonPath: .status.readyClusters
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    subresources:
      status: {}
  - name: v1alpha2
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: Makes this cluster the leader or a member of the ClusterSet with this name.
        type: object
        properties:
          spec:
            description: This cluster and its leader.
            type: object
            required:
            - clusterID
            - leaders
            properties:
              namespace:
                description: Namespace of the ClusterSet in the leader cluster.
                type: string
              clusterID:
                description: ID of this cluster.
                type: string
              leaders:
                description: The leader cluster. Its `clusterID` cannot be changed.
                type: array
                minItems: 1
                maxItems: 1
                items:
                  description: A cluster.
                  type: object
                  properties:
                    clusterID:
                      description: Cluster ID.
                      type: string
                    server:
                      description: URL of the cluster's Kubernetes API.
                      type: string
                    secret:
                      description: Secret in this Namespace with the token and ca.crt for that API.
                      type: string
          status:
            description: State of the members, or of a member's connection to the leader.
            type: object
            properties:
              totalClusters:
                description: Clusters in clusterStatuses.
                type: integer
                format: int32
              readyClusters:
                description: Clusters that are connected.
                type: integer
                format: int32
              observedGeneration:
                description: Generation that the status describes.
                type: integer
                format: int64
              conditions:
                description: Latest observations of the state.
                type: array
                items:
                  description: A condition.
                  type: object
                  properties:
                    type:
                      description: 'Type of the condition: Ready, GatewaysValid, PodRangesAnnounced.'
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
                      format: date-time
              clusterStatuses:
                description: State by cluster.
                type: array
                items:
                  description: State of one cluster.
                  type: object
                  properties:
                    clusterID:
                      description: Cluster ID.
                      type: string
                    conditions:
                      description: Latest observations of the state.
                      type: array
                      items:
                        description: A condition.
                        type: object
                        properties:
                          type:
                            description: 'Type of the condition: Ready, IsLeader.'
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
                            format: date-time
    additionalPrinterColumns:
    - name: Leader Cluster Namespace
      type: string
      jsonPath: .spec.namespace
    - name: Total Clusters
      type: string
      jsonPath: .status.totalClusters
    - name: Ready Clusters
      type: string
      jsonPath: .status.readyClusters
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    subresources:
      status: {}

# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: memberclusterannounces.multicluster.crd.antrea.io
  labels:
    app: antrea
spec:
  group: multicluster.crd.antrea.io
  scope: Namespaced
  names:
    kind: MemberClusterAnnounce
    plural: memberclusterannounces
    singular: memberclusterannounce
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: A member's registration and heartbeat in the leader cluster.
        type: object
        properties:
          clusterID:
            description: ID of the member.
            type: string
          clusterSetID:
            description: Name of the ClusterSet.
            type: string
          leaderClusterID:
            description: ID of the leader.
            type: string
    additionalPrinterColumns:
    - name: Cluster ID
      type: string
      jsonPath: .clusterID
    - name: ClusterSet ID
      type: string
      jsonPath: .clusterSetID
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp

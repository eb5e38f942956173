# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: clusterinfoimports.multicluster.crd.antrea.io
  labels:
    app: antrea
spec:
  group: multicluster.crd.antrea.io
  scope: Namespaced
  names:
    kind: ClusterInfoImport
    plural: clusterinfoimports
    singular: clusterinfoimport
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: The ranges and gateways of another member.
        type: object
        properties:
          spec:
            description: How to reach a member cluster.
            type: object
            properties:
              clusterID:
                description: Cluster ID.
                type: string
              serviceCIDR:
                description: Range of the cluster's ClusterIPs.
                type: string
              gatewayInfos:
                description: Gateways, the elected one first.
                type: array
                items:
                  description: A gateway.
                  type: object
                  properties:
                    gatewayIP:
                      description: Address that other clusters send tunnels to.
                      type: string
              podCIDRs:
                description: Ranges of the cluster's Pods.
                type: array
                items:
                  type: string
              wireGuard:
                description: WireGuard settings of the gateway.
                type: object
                properties:
                  publicKey:
                    description: Public key, in base64.
                    type: string
          status:
            description: Whether the member can be used.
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
                      description: 'Type of the condition: Accepted, Reachable.'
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
    - name: Cluster ID
      type: string
      jsonPath: .spec.clusterID
    - name: Service CIDR
      type: string
      jsonPath: .spec.serviceCIDR
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    subresources:
      status: {}

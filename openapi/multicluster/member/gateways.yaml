# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: gateways.multicluster.crd.antrea.io
  labels:
    app: antrea
spec:
  group: multicluster.crd.antrea.io
  scope: Namespaced
  names:
    kind: Gateway
    plural: gateways
    singular: gateway
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: A Node that carries traffic between this cluster and other members.
        type: object
        properties:
          gatewayIP:
            description: Address for tunnels from other clusters.
            type: string
          internalIP:
            description: Address for tunnels from this cluster.
            type: string
          serviceCIDR:
            description: Range of this cluster's ClusterIPs.
            type: string
          wireGuard:
            description: WireGuard settings of the gateway.
            type: object
            properties:
              publicKey:
                description: Public key, in base64.
                type: string
    additionalPrinterColumns:
    - name: Gateway IP
      type: string
      jsonPath: .gatewayIP
    - name: Internal IP
      type: string
      jsonPath: .internalIP
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    subresources:
      status: {}

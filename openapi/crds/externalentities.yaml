# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: externalentities.crd.antrea.io
  labels:
    app: antrea
spec:
  group: crd.antrea.io
  scope: Namespaced
  names:
    kind: ExternalEntity
    plural: externalentities
    singular: externalentity
    shortNames:
    - ee
  versions:
  - name: v1alpha2
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: A workload outside the cluster that policies can select by its labels. The controller creates
          one for each ExternalNode.
        type: object
        properties:
          spec:
            description: The desired state.
            type: object
            properties:
              endpoints:
                description: Addresses of the entity.
                type: array
                items:
                  description: One address.
                  type: object
                  properties:
                    ip:
                      description: IP address.
                      type: string
                      oneOf:
                      - format: ipv4
                      - format: ipv6
                    name:
                      description: Name of the endpoint.
                      type: string
              ports:
                description: Named ports that policy rules can refer to.
                type: array
                items:
                  description: One port.
                  type: object
                  properties:
                    protocol:
                      description: Transport protocol.
                      type: string
                      enum:
                      - TCP
                      - UDP
                      - SCTP
                    port:
                      description: Port number.
                      x-kubernetes-int-or-string: true
                    name:
                      description: Name of the port.
                      type: string
              externalNode:
                description: Name of the ExternalNode whose agent enforces the entity's policies.
                type: string

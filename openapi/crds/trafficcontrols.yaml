# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: trafficcontrols.crd.antrea.io
spec:
  group: crd.antrea.io
  scope: Cluster
  names:
    kind: TrafficControl
    plural: trafficcontrols
    singular: trafficcontrol
    shortNames:
    - tc
  versions:
  - name: v1alpha2
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: Sends Pods' traffic, or a copy of it, through a port.
        type: object
        required:
        - spec
        properties:
          spec:
            description: The desired state.
            type: object
            required:
            - appliedTo
            - direction
            - action
            - targetPort
            properties:
              appliedTo:
                description: Pods whose traffic is selected.
                type: object
                properties:
                  podSelector:
                    description: Pods, in all Namespaces unless some are selected.
                    type: object
                    properties:
                      matchExpressions:
                        description: Conditions that must all hold.
                        type: array
                        items:
                          description: One condition on a label.
                          type: object
                          properties:
                            key:
                              description: Key of the label.
                              type: string
                            operator:
                              description: How the label is compared.
                              type: string
                              enum:
                              - In
                              - NotIn
                              - Exists
                              - DoesNotExist
                            values:
                              description: Values for In and NotIn.
                              type: array
                              items:
                                type: string
                                pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                      matchLabels:
                        description: Labels that must all be there.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                  namespaceSelector:
                    description: Namespaces in which Pods are selected.
                    type: object
                    properties:
                      matchExpressions:
                        description: Conditions that must all hold.
                        type: array
                        items:
                          description: One condition on a label.
                          type: object
                          properties:
                            key:
                              description: Key of the label.
                              type: string
                            operator:
                              description: How the label is compared.
                              type: string
                              enum:
                              - In
                              - NotIn
                              - Exists
                              - DoesNotExist
                            values:
                              description: Values for In and NotIn.
                              type: array
                              items:
                                type: string
                                pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                      matchLabels:
                        description: Labels that must all be there.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
              direction:
                description: Direction, as the Pod sees it.
                type: string
                enum:
                - Ingress
                - Egress
                - Both
              action:
                description: Send a copy, or the traffic itself.
                type: string
                enum:
                - Mirror
                - Redirect
              targetPort:
                description: Where the traffic is sent.
                type: object
                oneOf:
                - required:
                  - ovsInternal
                - required:
                  - device
                - required:
                  - geneve
                - required:
                  - vxlan
                - required:
                  - gre
                - required:
                  - erspan
                properties:
                  ovsInternal:
                    description: An internal port of OVS.
                    type: object
                    required:
                    - name
                    properties:
                      name:
                        description: Name of the port.
                        type: string
                  device:
                    description: A device of the Node.
                    type: object
                    required:
                    - name
                    properties:
                      name:
                        description: Name of the device.
                        type: string
                  geneve:
                    description: Geneve tunnel.
                    type: object
                    required:
                    - remoteIP
                    properties:
                      remoteIP:
                        description: Far end of the tunnel.
                        type: string
                        oneOf:
                        - format: ipv4
                        - format: ipv6
                      vni:
                        description: Identifier of the virtual network.
                        type: integer
                        minimum: 0
                        maximum: 16777215
                      destinationPort:
                        description: UDP port of the far end.
                        type: integer
                        minimum: 1
                        maximum: 65535
                  vxlan:
                    description: VXLAN tunnel.
                    type: object
                    required:
                    - remoteIP
                    properties:
                      remoteIP:
                        description: Far end of the tunnel.
                        type: string
                        oneOf:
                        - format: ipv4
                        - format: ipv6
                      vni:
                        description: Identifier of the virtual network.
                        type: integer
                        minimum: 0
                        maximum: 16777215
                      destinationPort:
                        description: UDP port of the far end.
                        type: integer
                        minimum: 1
                        maximum: 65535
                  gre:
                    description: GRE tunnel.
                    type: object
                    required:
                    - remoteIP
                    properties:
                      remoteIP:
                        description: Far end of the tunnel.
                        type: string
                        oneOf:
                        - format: ipv4
                        - format: ipv6
                      key:
                        description: GRE key.
                        type: integer
                        minimum: 0
                        maximum: 4294967295
                  erspan:
                    description: ERSPAN tunnel.
                    type: object
                    required:
                    - remoteIP
                    - version
                    properties:
                      remoteIP:
                        description: Far end of the tunnel.
                        type: string
                        oneOf:
                        - format: ipv4
                        - format: ipv6
                      sessionID:
                        description: Session.
                        type: integer
                        minimum: 0
                        maximum: 1023
                      version:
                        description: ERSPAN version.
                        type: integer
                        enum:
                        - 1
                        - 2
                      index:
                        description: Port index (version 1).
                        type: integer
                      dir:
                        description: Direction of the mirrored traffic (version 2).
                        type: integer
                        enum:
                        - 0
                        - 1
                      hardwareID:
                        description: Id of the ERSPAN engine (version 2).
                        type: integer
              returnPort:
                description: Where redirected traffic comes back.
                type: object
                oneOf:
                - required:
                  - ovsInternal
                - required:
                  - device
                - required:
                  - geneve
                - required:
                  - vxlan
                - required:
                  - gre
                properties:
                  ovsInternal:
                    description: An internal port of OVS.
                    type: object
                    required:
                    - name
                    properties:
                      name:
                        description: Name of the port.
                        type: string
                  device:
                    description: A device of the Node.
                    type: object
                    required:
                    - name
                    properties:
                      name:
                        description: Name of the device.
                        type: string
                  geneve:
                    description: Geneve tunnel.
                    type: object
                    required:
                    - remoteIP
                    properties:
                      remoteIP:
                        description: Far end of the tunnel.
                        type: string
                        oneOf:
                        - format: ipv4
                        - format: ipv6
                      vni:
                        description: Identifier of the virtual network.
                        type: integer
                        minimum: 0
                        maximum: 16777215
                      destinationPort:
                        description: UDP port of the far end.
                        type: integer
                        minimum: 1
                        maximum: 65535
                  vxlan:
                    description: VXLAN tunnel.
                    type: object
                    required:
                    - remoteIP
                    properties:
                      remoteIP:
                        description: Far end of the tunnel.
                        type: string
                        oneOf:
                        - format: ipv4
                        - format: ipv6
                      vni:
                        description: Identifier of the virtual network.
                        type: integer
                        minimum: 0
                        maximum: 16777215
                      destinationPort:
                        description: UDP port of the far end.
                        type: integer
                        minimum: 1
                        maximum: 65535
                  gre:
                    description: GRE tunnel.
                    type: object
                    required:
                    - remoteIP
                    properties:
                      remoteIP:
                        description: Far end of the tunnel.
                        type: string
                        oneOf:
                        - format: ipv4
                        - format: ipv6
                      key:
                        description: GRE key.
                        type: integer
                        minimum: 0
                        maximum: 4294967295
    additionalPrinterColumns:
    - name: Direction
      type: string
      jsonPath: .spec.direction
    - name: Action
      type: string
      jsonPath: .spec.action
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    subresources:
      status: {}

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
        description: Mirrors or redirects the traffic of selected Pods to a device or tunnel. Requires the feature
          gate TrafficControl.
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
                    description: Selects Pods in all Namespaces, or in those of `namespaceSelector`.
                    type: object
                    properties:
                      matchExpressions:
                        description: Requirements that an object must all meet, in addition to `matchLabels`.
                        type: array
                        items:
                          description: A requirement for one label.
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
                              description: Label values. `In` and `NotIn` need at least one; the other operators
                                take none.
                              type: array
                              items:
                                type: string
                                pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                      matchLabels:
                        description: Labels that an object must have, with these values.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                  namespaceSelector:
                    description: Selects Namespaces. On its own, it selects all of their Pods.
                    type: object
                    properties:
                      matchExpressions:
                        description: Requirements that an object must all meet, in addition to `matchLabels`.
                        type: array
                        items:
                          description: A requirement for one label.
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
                              description: Label values. `In` and `NotIn` need at least one; the other operators
                                take none.
                              type: array
                              items:
                                type: string
                                pattern: ^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$
                      matchLabels:
                        description: Labels that an object must have, with these values.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
              direction:
                description: '`Ingress` is traffic to the Pod, and `Egress` is traffic from it.'
                type: string
                enum:
                - Ingress
                - Egress
                - Both
              action:
                description: '`Mirror` sends copies. `Redirect` sends the packets themselves, and forwards those
                  that return.'
                type: string
                enum:
                - Mirror
                - Redirect
              targetPort:
                description: Port that receives the traffic.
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
                    description: An OVS internal port, which the agent creates on every Node.
                    type: object
                    required:
                    - name
                    properties:
                      name:
                        description: 'Name of the port: up to 15 letters, digits, `.`, `_` or `-`.'
                        type: string
                  device:
                    description: A network device that you create on the Nodes of the selected Pods. It must have
                      no IP address, and no bridge, bond or VLAN may use it. The agent brings it up, raises its
                      MTU to the Pod MTU, and disables its IPv6, forwarding and transmit offloads.
                    type: object
                    required:
                    - name
                    properties:
                      name:
                        description: 'Name of the device: up to 15 letters, digits, `.`, `_` or `-`.'
                        type: string
                  geneve:
                    description: Geneve tunnel.
                    type: object
                    required:
                    - remoteIP
                    properties:
                      remoteIP:
                        description: Unicast address of the tunnel's remote end.
                        type: string
                        oneOf:
                        - format: ipv4
                        - format: ipv6
                      vni:
                        description: 'Virtual network identifier. Default: 0.'
                        type: integer
                        minimum: 0
                        maximum: 16777215
                      destinationPort:
                        description: 'Remote UDP port. Default: 4789 for VXLAN, 6081 for Geneve.'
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
                        description: Unicast address of the tunnel's remote end.
                        type: string
                        oneOf:
                        - format: ipv4
                        - format: ipv6
                      vni:
                        description: 'Virtual network identifier. Default: 0.'
                        type: integer
                        minimum: 0
                        maximum: 16777215
                      destinationPort:
                        description: 'Remote UDP port. Default: 4789 for VXLAN, 6081 for Geneve.'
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
                        description: Unicast address of the tunnel's remote end.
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
                        description: Unicast address of the tunnel's remote end.
                        type: string
                        oneOf:
                        - format: ipv4
                        - format: ipv6
                      sessionID:
                        description: ERSPAN session ID.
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
                        description: Port index for version 1, from 0 to 1048575.
                        type: integer
                      dir:
                        description: 'Direction bit for version 2: 0 is ingress and 1 is egress.'
                        type: integer
                        enum:
                        - 0
                        - 1
                      hardwareID:
                        description: ID of the ERSPAN engine for version 2, from 0 to 63.
                        type: integer
              returnPort:
                description: Port on which redirected traffic returns. Required for `Redirect`, and ignored for
                  `Mirror`.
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
                    description: An OVS internal port, which the agent creates on every Node.
                    type: object
                    required:
                    - name
                    properties:
                      name:
                        description: 'Name of the port: up to 15 letters, digits, `.`, `_` or `-`.'
                        type: string
                  device:
                    description: A network device that you create on the Nodes of the selected Pods. It must have
                      no IP address, and no bridge, bond or VLAN may use it. The agent brings it up, raises its
                      MTU to the Pod MTU, and disables its IPv6, forwarding and transmit offloads.
                    type: object
                    required:
                    - name
                    properties:
                      name:
                        description: 'Name of the device: up to 15 letters, digits, `.`, `_` or `-`.'
                        type: string
                  geneve:
                    description: Geneve tunnel.
                    type: object
                    required:
                    - remoteIP
                    properties:
                      remoteIP:
                        description: Unicast address of the tunnel's remote end.
                        type: string
                        oneOf:
                        - format: ipv4
                        - format: ipv6
                      vni:
                        description: 'Virtual network identifier. Default: 0.'
                        type: integer
                        minimum: 0
                        maximum: 16777215
                      destinationPort:
                        description: 'Remote UDP port. Default: 4789 for VXLAN, 6081 for Geneve.'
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
                        description: Unicast address of the tunnel's remote end.
                        type: string
                        oneOf:
                        - format: ipv4
                        - format: ipv6
                      vni:
                        description: 'Virtual network identifier. Default: 0.'
                        type: integer
                        minimum: 0
                        maximum: 16777215
                      destinationPort:
                        description: 'Remote UDP port. Default: 4789 for VXLAN, 6081 for Geneve.'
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
                        description: Unicast address of the tunnel's remote end.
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

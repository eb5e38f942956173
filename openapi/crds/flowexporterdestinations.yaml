# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: flowexporterdestinations.crd.antrea.io
  labels:
    app: antrea
spec:
  group: crd.antrea.io
  scope: Cluster
  names:
    kind: FlowExporterDestination
    plural: flowexporterdestinations
    singular: flowexporterdestination
    shortNames:
    - flowexporterdest
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: Where agents send records of connections.
        type: object
        required:
        - spec
        properties:
          spec:
            description: The desired state.
            type: object
            required:
            - address
            - protocol
            properties:
              address:
                description: Host and port; the host may be namespace/service.
                type: string
                pattern: ^.+:[0-9]+$
              protocol:
                description: How flows are sent.
                type: object
                oneOf:
                - required:
                  - ipfix
                - required:
                  - grpc
                properties:
                  ipfix:
                    description: IPFIX.
                    type: object
                    required:
                    - transport
                    properties:
                      transport:
                        description: Transport protocol.
                        type: string
                        enum:
                        - tcp
                        - udp
                        - tls
                  grpc:
                    description: The FlowAggregator's gRPC service, over TLS.
                    type: object
              filter:
                description: Which flows are sent.
                type: object
                properties:
                  protocols:
                    description: Protocols; all if absent.
                    type: array
                    items:
                      type: string
                      enum:
                      - tcp
                      - udp
                      - sctp
              activeFlowExportTimeoutSeconds:
                description: Seconds after which an active flow is exported.
                type: integer
                minimum: 1
                format: int32
                default: 5
              idleFlowExportTimeoutSeconds:
                description: Seconds after which an idle flow is exported.
                type: integer
                minimum: 1
                format: int32
                default: 15
              tlsConfig:
                description: How the connection is protected.
                type: object
                required:
                - caConfigMap
                properties:
                  minTLSVersion:
                    description: Oldest version of TLS.
                    type: string
                    enum:
                    - VersionTLS12
                    - VersionTLS13
                    default: VersionTLS12
                  serverName:
                    description: Name that the server's certificate must have.
                    type: string
                    minLength: 1
                  caConfigMap:
                    description: ConfigMap with ca.crt.
                    type: object
                    required:
                    - name
                    - namespace
                    properties:
                      name:
                        description: Name of the ConfigMap.
                        type: string
                        minLength: 1
                      namespace:
                        description: Namespace of the ConfigMap.
                        type: string
                        minLength: 1
                  clientSecret:
                    description: Secret with tls.crt and tls.key.
                    type: object
                    required:
                    - name
                    - namespace
                    properties:
                      name:
                        description: Name of the Secret.
                        type: string
                        minLength: 1
                      namespace:
                        description: Namespace of the Secret.
                        type: string
                        minLength: 1
    additionalPrinterColumns:
    - name: Address:Port
      type: string
      jsonPath: .spec.address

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
        description: A collector to which agents export flow records. Requires the feature gate FlowExporter.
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
                description: The collector, as `HOST:PORT` or `NAMESPACE/SERVICE:PORT`.
                type: string
                pattern: ^.+:[0-9]+$
              protocol:
                description: Export protocol.
                type: object
                oneOf:
                - required:
                  - ipfix
                - required:
                  - grpc
                properties:
                  ipfix:
                    description: Sends IPFIX records.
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
                    description: Set to `{}` to send to the flow aggregator with gRPC over TLS.
                    type: object
              filter:
                description: Restricts the exported flows.
                type: object
                properties:
                  protocols:
                    description: 'Protocols of the connections to export. Default: all.'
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
                description: TLS settings. Required for `grpc`, and for `ipfix` with the transport `tls`.
                type: object
                required:
                - caConfigMap
                properties:
                  minTLSVersion:
                    description: Minimum TLS version for IPFIX. gRPC accepts 1.2 and 1.3.
                    type: string
                    enum:
                    - VersionTLS12
                    - VersionTLS13
                    default: VersionTLS12
                  serverName:
                    description: 'Name that the server''s certificate must have. Default: `NAME.NAMESPACE.svc` for
                      a Service, otherwise the host of `address`.'
                    type: string
                    minLength: 1
                  caConfigMap:
                    description: ConfigMap with the CA certificate in `ca.crt`. Agents need permission to get it.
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
                    description: Secret with a client certificate in `tls.crt` and `tls.key`. Agents need permission
                      to get it.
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

# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: nodelatencymonitors.crd.antrea.io
spec:
  group: crd.antrea.io
  scope: Cluster
  names:
    kind: NodeLatencyMonitor
    plural: nodelatencymonitors
    singular: nodelatencymonitor
    shortNames:
    - nlm
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: Makes Nodes measure the latency to each other. The object must be named `default`. Requires
          the feature gate NodeLatencyMonitor.
        type: object
        required:
        - spec
        properties:
          spec:
            description: The desired state.
            type: object
            required:
            - pingIntervalSeconds
            properties:
              pingIntervalSeconds:
                description: Seconds between two probes of a Node.
                type: integer
                minimum: 1
                format: int32
                default: 60
          metadata:
            type: object
            properties:
              name:
                type: string
                pattern: ^default$
    additionalPrinterColumns:
    - name: PingIntervalSeconds
      type: string
      jsonPath: .spec.pingIntervalSeconds
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp

# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: antreacontrollerinfos.crd.antrea.io
  labels:
    app: antrea
spec:
  group: crd.antrea.io
  scope: Cluster
  names:
    kind: AntreaControllerInfo
    plural: antreacontrollerinfos
    singular: antreacontrollerinfo
    shortNames:
    - aci
  versions:
  - name: v1beta1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: The state reported by the controller.
        type: object
        properties:
          version:
            description: Version of the controller.
            type: string
          podRef:
            description: Pod of the controller.
            type: object
            properties:
              apiVersion:
                description: API version of the object.
                type: string
              kind:
                description: Kind of the object.
                type: string
              namespace:
                description: Namespace of the object.
                type: string
              name:
                description: Name of the object.
                type: string
              uid:
                description: UID of the object.
                type: string
              resourceVersion:
                description: Version of the referenced object.
                type: string
              fieldPath:
                description: Part of the referenced object.
                type: string
          nodeRef:
            description: Node that the controller runs on.
            type: object
            properties:
              apiVersion:
                description: API version of the object.
                type: string
              kind:
                description: Kind of the object.
                type: string
              namespace:
                description: Namespace of the object.
                type: string
              name:
                description: Name of the object.
                type: string
              uid:
                description: UID of the object.
                type: string
              resourceVersion:
                description: Version of the referenced object.
                type: string
              fieldPath:
                description: Part of the referenced object.
                type: string
          serviceRef:
            description: Service of the controller.
            type: object
            properties:
              apiVersion:
                description: API version of the object.
                type: string
              kind:
                description: Kind of the object.
                type: string
              namespace:
                description: Namespace of the object.
                type: string
              name:
                description: Name of the object.
                type: string
              uid:
                description: UID of the object.
                type: string
              resourceVersion:
                description: Version of the referenced object.
                type: string
              fieldPath:
                description: Part of the referenced object.
                type: string
          networkPolicyControllerInfo:
            description: How many policies and groups the process holds.
            type: object
            properties:
              networkPolicyNum:
                description: Number of computed policies of all kinds.
                type: integer
                format: int32
              addressGroupNum:
                description: Number of AddressGroups.
                type: integer
                format: int32
              appliedToGroupNum:
                description: Number of AppliedToGroups.
                type: integer
                format: int32
          connectedAgentNum:
            description: Number of connected agents.
            type: integer
            format: int32
          controllerConditions:
            description: Health of the controller.
            type: array
            items:
              description: A condition.
              type: object
              required:
              - type
              - status
              - lastHeartbeatTime
              properties:
                type:
                  description: Type of the condition.
                  type: string
                  enum:
                  - ControllerHealthy
                status:
                  description: Status of the condition.
                  type: string
                  enum:
                  - 'True'
                  - 'False'
                  - Unknown
                lastHeartbeatTime:
                  description: When the condition was last reported.
                  type: string
                  format: date-time
                reason:
                  description: Machine-readable reason for the status.
                  type: string
                message:
                  description: Human-readable explanation of the status.
                  type: string
          apiPort:
            description: Port of the controller's API.
            type: integer
            minimum: 1
            maximum: 65535
    additionalPrinterColumns:
    - name: Healthy
      type: string
      jsonPath: .controllerConditions[?(@.type=='ControllerHealthy')].status
    - name: Last Heartbeat
      type: date
      jsonPath: .controllerConditions[?(@.type=='ControllerHealthy')].lastHeartbeatTime
    - name: Version
      type: string
      priority: 1
      jsonPath: .version
    - name: Connected Agents
      type: integer
      priority: 1
      jsonPath: .connectedAgentNum
    - name: Node
      type: string
      priority: 1
      jsonPath: .nodeRef.name
    - name: Num Network Policies
      type: integer
      priority: 2
      jsonPath: .networkPolicyControllerInfo.networkPolicyNum

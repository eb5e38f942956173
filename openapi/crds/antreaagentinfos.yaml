# Written by python -m openapi.generate from openapi/definitions/: edit it there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: antreaagentinfos.crd.antrea.io
  labels:
    app: antrea
spec:
  group: crd.antrea.io
  scope: Cluster
  names:
    kind: AntreaAgentInfo
    plural: antreaagentinfos
    singular: antreaagentinfo
    shortNames:
    - aai
  versions:
  - name: v1beta1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: The state reported by a Node's agent.
        type: object
        properties:
          version:
            description: Version of the agent.
            type: string
          podRef:
            description: Pod of the agent.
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
            description: Node of the agent.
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
          nodeSubnets:
            description: Pod subnets of the Node.
            type: array
            items:
              type: string
          ovsInfo:
            description: State of Open vSwitch.
            type: object
            properties:
              version:
                description: Version of Open vSwitch.
                type: string
              bridgeName:
                description: Name of the integration bridge.
                type: string
              flowTable:
                description: Number of flows of each table.
                type: object
                additionalProperties:
                  type: integer
                  format: int32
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
          localPodNum:
            description: Number of Pods on the Node.
            type: integer
            format: int32
          agentConditions:
            description: Health of the agent.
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
                  - AgentHealthy
                  - ControllerConnectionUp
                  - OVSDBConnectionUp
                  - OpenflowConnectionUp
                  - CNIPluginReady
                  - TrafficEncrypted
                  - SecondaryBridgeReady
                  - HostNetworkReady
                  - UpstreamStateRemoved
                  - PodsProtected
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
            description: Port of the agent's API.
            type: integer
            minimum: 1
            maximum: 65535
          apiCABundle:
            description: CA certificates of the agent's API.
            type: string
            format: byte
          nodePortLocalPortRange:
            description: Range of Node ports that NodePortLocal allocates from.
            type: string
          networkInfo:
            description: Network of the Node.
            type: object
            properties:
              transportInterface:
                description: Interface that carries traffic between Nodes.
                type: string
              transportInterfaceMTU:
                description: MTU of the transport interface, in bytes.
                type: integer
                minimum: 0
                format: int32
              podMTU:
                description: MTU of Pod interfaces, in bytes.
                type: integer
                minimum: 0
                format: int32
              transportInterfaceIPs:
                description: Addresses of the transport interface, one for each IP family.
                type: array
                maxItems: 2
                items:
                  type: string
    additionalPrinterColumns:
    - name: Healthy
      type: string
      jsonPath: .agentConditions[?(@.type=='AgentHealthy')].status
    - name: Last Heartbeat
      type: date
      jsonPath: .agentConditions[?(@.type=='AgentHealthy')].lastHeartbeatTime
    - name: Version
      type: string
      priority: 1
      jsonPath: .version
    - name: Node
      type: string
      priority: 1
      jsonPath: .nodeRef.name
    - name: Num Pods
      type: integer
      priority: 2
      jsonPath: .localPodNum
    - name: Subnets
      type: string
      priority: 2
      jsonPath: .nodeSubnets
    - name: Encrypted
      type: string
      jsonPath: .agentConditions[?(@.type=='TrafficEncrypted')].status
    - name: Encryption
      type: string
      priority: 1
      jsonPath: .agentConditions[?(@.type=='TrafficEncrypted')].message

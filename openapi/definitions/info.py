"""AntreaAgentInfo and AntreaControllerInfo: the state reported by agents and the controller.

All fields are top-level; there is no spec or status.
"""

from __future__ import annotations

from apis.antrea.agentinfos import AgentCondition
from openapi.definitions.resource import Column, Definition, Version
from openapi.definitions.schema import Schema, int32, items, mapping, record, string, strings
from openapi.definitions.shapes import heartbeats, object_reference, policy_counts, port_number


def _agent() -> Schema:
    ovs = {
        "version": string("Version of Open vSwitch."),
        "bridgeName": string("Name of the integration bridge."),
        "flowTable": mapping("Number of flows of each table.", {"type": "integer", "format": "int32"}),
    }
    network = {
        "transportInterface": string("Interface that carries traffic between Nodes."),
        "transportInterfaceMTU": int32("MTU of the transport interface, in bytes.", 0),
        "podMTU": int32("MTU of Pod interfaces, in bytes.", 0),
        "transportInterfaceIPs": items(
            "Addresses of the transport interface, one for each IP family.", {"type": "string"}, maxItems=2
        ),
    }
    return record(
        "The state reported by a Node's agent.",
        {
            "version": string("Version of the agent."),
            "podRef": object_reference("Pod of the agent."),
            "nodeRef": object_reference("Node of the agent."),
            "nodeSubnets": strings("Pod subnets of the Node."),
            "ovsInfo": record("State of Open vSwitch.", ovs),
            "networkPolicyControllerInfo": policy_counts(),
            "localPodNum": int32("Number of Pods on the Node."),
            "agentConditions": heartbeats("agent", *map(str, AgentCondition)),
            "apiPort": port_number("Port of the agent's API."),
            "apiCABundle": string("CA certificates of the agent's API.", format="byte"),
            "nodePortLocalPortRange": string("Range of Node ports that NodePortLocal allocates from."),
            "networkInfo": record("Network of the Node.", network),
        },
    )


def _controller() -> Schema:
    return record(
        "The state reported by the controller.",
        {
            "version": string("Version of the controller."),
            "podRef": object_reference("Pod of the controller."),
            "nodeRef": object_reference("Node that the controller runs on."),
            "serviceRef": object_reference("Service of the controller."),
            "networkPolicyControllerInfo": policy_counts(),
            "connectedAgentNum": int32("Number of connected agents."),
            "controllerConditions": heartbeats("controller", "ControllerHealthy"),
            "apiPort": port_number("Port of the controller's API."),
        },
    )


def _health(conditions: str, kind: str) -> list[Column]:
    chosen = f".{conditions}[?(@.type=='{kind}')]"
    return [
        Column("Healthy", f"{chosen}.status"),
        Column("Last Heartbeat", f"{chosen}.lastHeartbeatTime", "date"),
        Column("Version", ".version", priority=1),
    ]


ANTREA_AGENT_INFO = Definition(
    "AntreaAgentInfo",
    "antreaagentinfos",
    ["aai"],
    [
        Version(
            "v1beta1",
            _agent(),
            [
                *_health("agentConditions", "AgentHealthy"),
                Column("Node", ".nodeRef.name", priority=1),
                Column("Num Pods", ".localPodNum", "integer", priority=2),
                Column("Subnets", ".nodeSubnets", priority=2),
                Column("Encrypted", ".agentConditions[?(@.type=='TrafficEncrypted')].status"),
                Column("Encryption", ".agentConditions[?(@.type=='TrafficEncrypted')].message", priority=1),
            ],
        )
    ],
)

ANTREA_CONTROLLER_INFO = Definition(
    "AntreaControllerInfo",
    "antreacontrollerinfos",
    ["aci"],
    [
        Version(
            "v1beta1",
            _controller(),
            [
                *_health("controllerConditions", "ControllerHealthy"),
                Column("Connected Agents", ".connectedAgentNum", "integer", priority=1),
                Column("Node", ".nodeRef.name", priority=1),
                Column(
                    "Num Network Policies",
                    ".networkPolicyControllerInfo.networkPolicyNum",
                    "integer",
                    priority=2,
                ),
            ],
        )
    ],
)

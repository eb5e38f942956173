"""The IPFIX information elements, and the flow record field that each one maps to."""

from __future__ import annotations

import re
import struct
from typing import NamedTuple

IANA, REVERSE, ANTREA = 0, 29305, 56506  # enterprise numbers
VARIABLE = 65535  # the length in a template of what states its length in each record

VERSION = 10
HEADER = struct.Struct("!HHIII")  # version, length, export time, sequence number, observation domain
PAIR = struct.Struct("!HH")  # how a set, a template and a template's field begin
TEMPLATE_SET, FIRST_TEMPLATE = 2, 256

_LENGTHS = {"u8": 1, "u16": 2, "u32": 4, "u64": 8, "ipv4": 4, "ipv6": 16, "uuid": 16, "string": VARIABLE}


class Element(NamedTuple):
    name: str
    enterprise: int
    id: int
    type: str
    length: int
    field: str


_REGISTRY = {
    (IANA, "u8"): "4 protocolIdentifier 61 flowDirection 136 flowEndReason",
    (IANA, "u16"): "7 sourceTransportPort 11 destinationTransportPort",
    (IANA, "u32"): "150 flowStartSeconds 151 flowEndSeconds 405 originalObservationDomainId",
    (IANA, "u64"): "1 octetDeltaCount 2 packetDeltaCount 85 octetTotalCount 86 packetTotalCount",
    (IANA, "ipv4"): "8 sourceIPv4Address 12 destinationIPv4Address 403 originalExporterIPv4Address",
    (IANA, "ipv6"): "27 sourceIPv6Address 28 destinationIPv6Address 404 originalExporterIPv6Address",
    (REVERSE, "u64"): """
        1 reverseOctetDeltaCount 2 reversePacketDeltaCount
        85 reverseOctetTotalCount 86 reversePacketTotalCount""",
    (ANTREA, "u8"): """
        115 ingressNetworkPolicyType 118 egressNetworkPolicyType 137 flowType
        139 ingressNetworkPolicyRuleAction 140 egressNetworkPolicyRuleAction""",
    (ANTREA, "u16"): "108 destinationServicePort 172 proxySnatPort",
    (ANTREA, "u32"): "151 flowEndSecondsFromSourceNode 152 flowEndSecondsFromDestinationNode",
    (ANTREA, "u64"): """
        120 packetTotalCountFromSourceNode 121 octetTotalCountFromSourceNode
        122 packetDeltaCountFromSourceNode 123 octetDeltaCountFromSourceNode
        124 reversePacketTotalCountFromSourceNode 125 reverseOctetTotalCountFromSourceNode
        126 reversePacketDeltaCountFromSourceNode 127 reverseOctetDeltaCountFromSourceNode
        128 packetTotalCountFromDestinationNode 129 octetTotalCountFromDestinationNode
        130 packetDeltaCountFromDestinationNode 131 octetDeltaCountFromDestinationNode
        132 reversePacketTotalCountFromDestinationNode 133 reverseOctetTotalCountFromDestinationNode
        134 reversePacketDeltaCountFromDestinationNode 135 reverseOctetDeltaCountFromDestinationNode
        145 throughput 146 reverseThroughput
        147 throughputFromSourceNode 148 throughputFromDestinationNode
        149 reverseThroughputFromSourceNode 150 reverseThroughputFromDestinationNode""",
    (ANTREA, "ipv4"): "106 destinationClusterIPv4 168 destinationServiceIPv4 170 proxySnatIPv4",
    (ANTREA, "ipv6"): "107 destinationClusterIPv6 169 destinationServiceIPv6 171 proxySnatIPv6",
    (ANTREA, "string"): """
        100 sourcePodNamespace 101 sourcePodName 102 destinationPodNamespace 103 destinationPodName
        104 sourceNodeName 105 destinationNodeName 109 destinationServicePortName
        110 ingressNetworkPolicyName 111 ingressNetworkPolicyNamespace
        112 egressNetworkPolicyName 113 egressNetworkPolicyNamespace 136 tcpState
        141 ingressNetworkPolicyRuleName 142 egressNetworkPolicyRuleName
        143 sourcePodLabels 144 destinationPodLabels 153 egressName 154 egressIP
        155 appProtocolName 156 httpVals 157 egressNodeName 158 clusterId""",
    (ANTREA, "uuid"): """
        159 sourcePodUUID 160 destinationPodUUID 161 sourceNodeUUID 162 destinationNodeUUID
        163 destinationServiceUUID 164 ingressNetworkPolicyUUID 165 egressNetworkPolicyUUID
        166 egressUUID 167 egressNodeUUID""",
}


def _field(name: str) -> str:
    """Convert an IPFIX element name to a Flow field name, such as ``sourceIPv4Address`` to ``source_ip``."""
    name = re.sub("IPv[46](Address)?", "IP", name).replace("UUID", "UID").replace("clusterId", "clusterUUID")
    return re.sub("[A-Z]+", r"_\g<0>", name).lower()


BY_NAME = {
    name: Element(name, enterprise, int(number), kind, _LENGTHS[kind], _field(name))
    for (enterprise, kind), listed in _REGISTRY.items()
    for number, name in re.findall(r"(\d+) (\w+)", listed)
}
BY_ID = {(element.enterprise, element.id): element for element in BY_NAME.values()}

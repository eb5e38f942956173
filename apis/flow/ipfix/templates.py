"""The information elements of each exported IPFIX template, in upstream's order."""

from __future__ import annotations

from typing import NamedTuple

from apis.flow.ipfix.elements import BY_NAME, Element

_COMMON = """
    flowStartSeconds flowEndSeconds flowEndReason sourceTransportPort destinationTransportPort
    protocolIdentifier packetTotalCount octetTotalCount packetDeltaCount octetDeltaCount
    source{ip}Address destination{ip}Address
    reversePacketTotalCount reverseOctetTotalCount reversePacketDeltaCount reverseOctetDeltaCount
    sourcePodName sourcePodNamespace sourcePodUUID sourceNodeName sourceNodeUUID
    destinationPodName destinationPodNamespace destinationPodUUID destinationNodeName destinationNodeUUID
    destinationServicePort destinationServicePortName destinationServiceUUID
    ingressNetworkPolicyName ingressNetworkPolicyNamespace ingressNetworkPolicyUUID
    ingressNetworkPolicyType ingressNetworkPolicyRuleName ingressNetworkPolicyRuleAction
    egressNetworkPolicyName egressNetworkPolicyNamespace egressNetworkPolicyUUID
    egressNetworkPolicyType egressNetworkPolicyRuleName egressNetworkPolicyRuleAction
    tcpState flowType egressName egressUUID egressIP egressNodeName egressNodeUUID proxySnatPort
"""
_BY_MODE = {
    "Agent": "destinationCluster{ip} proxySnat{ip} destinationService{ip}",
    "Aggregate": """
        proxySnat{ip} destinationCluster{ip} destinationService{ip}
        octetDeltaCountFromSourceNode octetDeltaCountFromDestinationNode
        octetTotalCountFromSourceNode octetTotalCountFromDestinationNode
        packetDeltaCountFromSourceNode packetDeltaCountFromDestinationNode
        packetTotalCountFromSourceNode packetTotalCountFromDestinationNode
        reverseOctetDeltaCountFromSourceNode reverseOctetDeltaCountFromDestinationNode
        reverseOctetTotalCountFromSourceNode reverseOctetTotalCountFromDestinationNode
        reversePacketDeltaCountFromSourceNode reversePacketDeltaCountFromDestinationNode
        reversePacketTotalCountFromSourceNode reversePacketTotalCountFromDestinationNode
        flowEndSecondsFromSourceNode flowEndSecondsFromDestinationNode
        throughput throughputFromSourceNode throughputFromDestinationNode
        reverseThroughput reverseThroughputFromSourceNode reverseThroughputFromDestinationNode
        sourcePodLabels destinationPodLabels clusterId""",
    "Proxy": """
        proxySnat{ip} destinationCluster{ip} destinationService{ip}
        sourcePodLabels destinationPodLabels clusterId
        originalObservationDomainId originalExporterIPv4Address originalExporterIPv6Address flowDirection""",
}


class Templates(NamedTuple):
    """The IPFIX templates of an agent, or of an aggregator in one of its modes."""

    mode: str = "Agent"
    names: bool = True
    uids: bool = False

    def elements(self, ipv6: bool, layer7: bool) -> tuple[Element, ...]:
        """Return a template's elements. Layer 7 records have their own, so that the others match
        upstream's.
        """
        listed = (_COMMON + _BY_MODE[self.mode]).format(ip="IPv6" if ipv6 else "IPv4").split()
        wanted = [name for name in listed if self._wants(name)]
        if layer7:
            wanted += ["appProtocolName", "httpVals"]
        return tuple(BY_NAME[name] for name in wanted)

    def _wants(self, name: str) -> bool:
        if name.endswith("RuleName"):  # rules have no UID
            return self.names or self.uids
        if name.endswith(("Name", "Namespace")):
            return self.names
        return self.uids or not name.endswith("UUID")

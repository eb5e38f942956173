"""Format the parts of a flow for display. Record text is untrusted, so pass it through ``printable``."""

from __future__ import annotations

from typing import NamedTuple

from apis.antrea.drops import BY_WORD, DropReason
from apis.flow.outcome import CONNECTING, REFUSED, UNANSWERED, is_denied
from apis.flow.record import Flow, FlowType, PolicyType, RuleAction

PROTOCOLS = {1: "ICMP", 2: "IGMP", 6: "TCP", 17: "UDP", 58: "IPv6-ICMP", 132: "SCTP"}
WITH_PORTS = (6, 17, 132)
POLICY_TYPES = {
    1: "K8sNetworkPolicy",
    2: "AntreaNetworkPolicy",
    3: "AntreaClusterNetworkPolicy",
    4: "K8sClusterNetworkPolicy",
}
# The drops that Nodes export although no policy causes them. The record has the reason as its egress rule.
WITHOUT_POLICY = {
    DropReason.STRICT_EGRESS: "a strict Egress without a working address",
    DropReason.UNREACHABLE_CLUSTER: "the ClusterSet (no tunnel leads to the destination's cluster)",
}
_OUTCOMES = {REFUSED: "refused", UNANSWERED: "never answered", CONNECTING: "still connecting"}


class Decision(NamedTuple):
    """The policy verdict at the source or the destination of a flow."""

    direction: str
    type: int
    namespace: str
    name: str
    rule_name: str
    rule_action: int

    @property
    def stops(self) -> bool:
        return self.rule_action >= RuleAction.DROP

    @property
    def reason_without_policy(self) -> DropReason | None:
        """The reason of a drop that no policy has caused."""
        reason = None if self.name else BY_WORD.get(self.rule_name)
        return reason if reason in WITHOUT_POLICY else None

    @property
    def isolates(self) -> bool:
        """Whether it stops the flow because no rule allows it. A NetworkPolicy's rules cannot drop."""
        return self.stops and self.type <= PolicyType.NETWORK_POLICY and not self.reason_without_policy

    def __str__(self) -> str:
        if reason := self.reason_without_policy:
            return WITHOUT_POLICY[reason]
        if not self.name:
            return f"{self.direction} isolation (no NetworkPolicy allows it)"
        name = f"{self.namespace}/{self.name}" if self.namespace else self.name
        rule = f" rule {self.rule_name}" if self.rule_name else ""
        return f"{POLICY_TYPES.get(self.type, 'policy')}:{name}{rule}"


def decisions(flow: Flow) -> list[Decision]:
    """Return the source's verdict, then the destination's."""
    return [
        Decision(side, *(getattr(flow, f"{side}_network_policy_{field}") for field in Decision._fields[1:]))
        for side in ("egress", "ingress")
    ]


def denied(flow: Flow) -> bool:
    return is_denied(flow)


def drop_reason(flow: Flow) -> DropReason | None:
    """Return why the flow was denied, if it was."""
    if (stopping := next((each for each in decisions(flow) if each.stops), None)) is None:
        return None
    if stopping.rule_action == RuleAction.REJECT:
        return DropReason.POLICY_REJECT
    if stopping.isolates:
        return DropReason.POLICY_ISOLATION
    return stopping.reason_without_policy or DropReason.POLICY_DROP


def unconfirmed(flow: Flow) -> bool:
    """Return whether the destination's node has not reported the flow, and so may have dropped it."""
    alone = flow.flow_end_seconds_from_source_node > 0 and not flow.flow_end_seconds_from_destination_node
    answered = flow.reverse_packet_total_count or flow.tcp_state in ("ESTABLISHED", "TIME_WAIT")
    return (
        flow.flow_type == FlowType.INTER_NODE and bool(flow.destination_pod_name) and alone and not answered
    )


def verdict(flow: Flow) -> str:
    both = decisions(flow)
    for each in both:
        if each.stops:
            return f"{'rejected' if each.rule_action == RuleAction.REJECT else 'dropped'} by {each}"
    if unconfirmed(flow):
        return "unconfirmed (the destination's node has not reported it)"
    named = " and ".join(dict.fromkeys(str(each) for each in both if each.name))
    return f"allowed by {named}" if named else "allowed"


def outcome(flow: Flow) -> str:
    """Return why the connection was not established, or "" if it was, or if that is unknown."""
    return _OUTCOMES.get(flow.outcome, "")


def source(flow: Flow) -> str:
    return f"{flow.source_pod_namespace}/{flow.source_pod_name}" if flow.source_pod_name else flow.source_ip


def destination(flow: Flow) -> str:
    name = flow.destination_pod_name
    return f"{flow.destination_pod_namespace}/{name}" if name else flow.destination_ip


def destination_with_domain(flow: Flow) -> str:
    domain = flow.destination_domain_name
    return f"{destination(flow)} ({domain})" if domain else destination(flow)


def service(flow: Flow) -> str:
    """Return the flow's Service as namespace/name, or ""."""
    return flow.destination_service_port_name.partition(":")[0]


def port(flow: Flow) -> str:
    number = flow.protocol_identifier
    name = PROTOCOLS.get(number, f"protocol {number}")
    return f"{name}/{flow.destination_transport_port}" if number in WITH_PORTS else name


def printable(text: str) -> str:
    """Escape control characters and line breaks as JSON does, so that valid JSON stays valid."""
    if text.isprintable():
        return text
    return "".join(sign if sign.isprintable() else _escape(sign) for sign in text)


def _escape(sign: str) -> str:
    return "\\u" + sign.encode("utf-16-be", "surrogatepass").hex(" ", 2).replace(" ", "\\u")

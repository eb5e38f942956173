"""Derive whether a connection was answered from the TCP state and the counters of one Node's record.

These fields are in every record, so this also works for IPFIX, for older agents and for stored records.
``aggregator/store/filters.py`` has the same rules in SQL.
"""

from __future__ import annotations

from typing import Final

from apis.flow.record import EndReason, Flow, RuleAction

ANSWERED: Final = "answered"
REFUSED: Final = "refused"  # a TCP reset was the reply to the SYN
UNANSWERED: Final = "unanswered"
CONNECTING: Final = "connecting"  # the SYN has no reply yet
UNKNOWN: Final = "unknown"  # in filters; a record has an empty outcome instead
OUTCOMES: Final = (ANSWERED, REFUSED, UNANSWERED, CONNECTING, UNKNOWN)
NOT_ESTABLISHED: Final = (REFUSED, UNANSWERED, CONNECTING)  # these do not show that a connection is in use

HANDSHAKE_TIMEOUT: Final = 10  # seconds; Linux has sent its SYN at least four times by then

TCP: Final = 6
DATAGRAM_PROTOCOLS: Final = (1, 17, 58)  # not SCTP, whose reply can be an ABORT
OPEN_STATES: Final = ("SYN_RECV", "ESTABLISHED", "FIN_WAIT", "CLOSE_WAIT", "LAST_ACK")
# Bytes of a packet, by IP version. The userspace datapath also counts the padding of a short Ethernet frame.
RESET_SIZES: Final = {4: (40, 46), 6: (60,)}
SYN_SIZE: Final = {4: 60, 6: 80}  # with Linux's default options

_DROP, _ACTIVE = RuleAction.DROP.value, EndReason.ACTIVE_TIMEOUT.value


def is_denied(flow: Flow) -> bool:
    return flow.ingress_network_policy_rule_action >= _DROP or flow.egress_network_policy_rule_action >= _DROP


def derive(flow: Flow) -> str:
    """Return the outcome that the record proves, or "". A denied connection has none."""
    state, replies = flow.tcp_state, flow.reverse_packet_total_count
    if is_denied(flow):
        return ""
    if flow.protocol_identifier != TCP:  # silence is normal for UDP
        return ANSWERED if replies and flow.protocol_identifier in DATAGRAM_PROTOCOLS else ""
    if state in OPEN_STATES:
        return ANSWERED
    if not replies:
        if state != "SYN_SENT":
            return ""
        young = flow.flow_end_seconds <= flow.flow_start_seconds + HANDSHAKE_TIMEOUT
        return CONNECTING if young and flow.flow_end_reason == _ACTIVE else UNANSWERED
    version = 6 if ":" in flow.destination_ip else 4
    size, rest = divmod(flow.reverse_octet_total_count, replies)
    if rest or size not in RESET_SIZES[version]:
        return ANSWERED
    if state == "CLOSE":  # the kernel datapath: a reset after the handshake would be the second reply
        return REFUSED if replies == 1 else ""
    # The userspace datapath's counters restart with ovs-vswitchd, so the client must have sent only SYNs.
    only_syns = 0 < flow.octet_total_count == SYN_SIZE[version] * flow.packet_total_count
    return REFUSED if state == "TIME_WAIT" and only_syns else ""


def updated(before: str, derived: str) -> str:
    """Return a Node's outcome after its next record. A connection that was answered stays so."""
    if before == ANSWERED or (not derived and before == REFUSED):
        return before
    return derived

"""SQL conditions for ports, protocols, outcomes and labels. Invalid text raises ValueError."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence

from apis import labels
from apis.flow import outcome as o
from apis.flow.record import EndReason, RuleAction
from apis.flow.words import PROTOCOLS, WITH_PORTS

MAX_TERMS = 32  # of one filter
PORT = re.compile(r"([0-9]{1,5})(?:-([0-9]{1,5}))?(?:/(tcp|udp|sctp))?", re.IGNORECASE)
PROTOCOL_NUMBERS = {name.lower(): str(number) for number, name in PROTOCOLS.items()} | {"icmp": "1, 58"}

DENIED = f"greatest(ingressNetworkPolicyRuleAction, egressNetworkPolicyRuleAction) >= {RuleAction.DROP:d}"


def _sized(octets: str, packets: str, ipv4: Sequence[int], ipv6: Sequence[int]) -> str:
    """Match if every packet has one of the sizes of its IP version."""
    four, six = (" OR ".join(f"{octets} / {packets} = {size}" for size in sizes) for sizes in (ipv4, ipv6))
    return f"({packets} > 0 AND if(contains(destinationIP, ':'), {six}, {four}))"


_ONLY_RESETS = _sized("reverseOctetTotalCount", "reversePacketTotalCount", o.RESET_SIZES[4], o.RESET_SIZES[6])
_ONLY_SYNS = _sized("octetTotalCount", "packetTotalCount", [o.SYN_SIZE[4]], [o.SYN_SIZE[6]])
# A record's outcome. One that an older aggregator has stored gets it by the rules of ``outcome.derive``.
OUTCOME = f"""CASE
    WHEN outcome <> '' OR {DENIED} THEN outcome
    WHEN protocolIdentifier <> {o.TCP} THEN
        if(reversePacketTotalCount > 0 AND protocolIdentifier IN {o.DATAGRAM_PROTOCOLS}, '{o.ANSWERED}', '')
    WHEN tcpState IN {o.OPEN_STATES} THEN '{o.ANSWERED}'
    WHEN reversePacketTotalCount = 0 THEN CASE
        WHEN tcpState <> 'SYN_SENT' THEN ''
        WHEN flowEndSeconds::DOUBLE - flowStartSeconds <= {o.HANDSHAKE_TIMEOUT}
            AND flowEndReason = {EndReason.ACTIVE_TIMEOUT:d} THEN '{o.CONNECTING}'
        ELSE '{o.UNANSWERED}' END
    WHEN NOT {_ONLY_RESETS} THEN '{o.ANSWERED}'
    WHEN tcpState = 'CLOSE' AND reversePacketTotalCount = 1 THEN '{o.REFUSED}'
    WHEN tcpState = 'TIME_WAIT' AND {_ONLY_SYNS} THEN '{o.REFUSED}'
    ELSE '' END"""

Bind = Callable[[object], str]
"""Adds a parameter to the statement and returns its placeholder."""


def any_of(text: str, condition: Callable[[str], str]) -> str:
    """Match any term of a comma-separated list."""
    terms = [each.strip() for each in text.split(",") if each.strip()]
    if not 0 < len(terms) <= MAX_TERMS:
        raise ValueError(f"a filter takes 1 to {MAX_TERMS} values, not {len(terms)}")
    return " OR ".join(f"({condition(each)})" for each in terms)


def protocol(text: str) -> str:
    if re.fullmatch("[0-9]{1,3}", text) and int(text) < 256:
        return f"protocolIdentifier = {int(text)}"
    if text.lower() not in PROTOCOL_NUMBERS:
        raise ValueError(f"{text!r} is not a protocol: use a number or one of {', '.join(PROTOCOL_NUMBERS)}")
    return f"protocolIdentifier IN ({PROTOCOL_NUMBERS[text.lower()]})"


def port(text: str) -> str:
    """Match the destination's port or the Service's."""
    match = PORT.fullmatch(text)
    if match is None or not 0 < int(match[1]) <= int(match[2] or match[1]) < 65536:
        raise ValueError(f"{text!r} is not a port from 1 to 65535: write 80, 8000-8080 or 53/udp")
    between = f"BETWEEN {int(match[1])} AND {int(match[2] or match[1])}"
    protocols = protocol(match[3]) if match[3] else f"protocolIdentifier IN {WITH_PORTS}"
    return f"{protocols} AND (destinationTransportPort {between} OR destinationServicePort {between})"


def outcome(text: str) -> str:
    name = text.lower()
    if name not in o.OUTCOMES:
        raise ValueError(f"{text!r} is not an outcome: use one of {', '.join(o.OUTCOMES)}")
    return f"{OUTCOME} = '{'' if name == o.UNKNOWN else name}'"


def selector(text: str, bind: Bind) -> str:
    """Match if either Pod's recorded labels satisfy the whole selector."""
    requirements = labels.parse(text).requirements
    if sum(len(each.values) or 1 for each in requirements) > MAX_TERMS:
        raise ValueError(f"a label selector takes at most {MAX_TERMS} values")
    return " OR ".join(
        " AND ".join([f"{column} <> ''", *(_requirement(column, each, bind) for each in requirements)])
        for column in ("sourcePodLabels", "destinationPodLabels")
    )


def _requirement(column: str, requirement: labels.Requirement, bind: Bind) -> str:
    if requirement.operator in (labels.GREATER, labels.LESS):
        raise ValueError(f"flows cannot be selected by {requirement}: list the values with `in`")
    # The aggregator writes compact JSON, and labels contain no quotes, so a substring search is exact.
    key = f'"{requirement.key}":'
    texts = [f'{key}"{value}"' for value in requirement.values] or [key]
    present = " OR ".join(f"contains({column}, {bind(each)})" for each in texts)
    return f"NOT ({present})" if requirement.matches({}) else f"({present})"

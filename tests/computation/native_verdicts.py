"""What Antrea's own policies say of a connection between two pods: the verdict for end-to-end tests."""

from __future__ import annotations

import base64
import ipaddress
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from tests.computation.meanings import in_cidr, named_ports
from tests.computation.native_oracle import Chosen, Compiled

if TYPE_CHECKING:
    from tests.computation.oracle import Key, Oracle

BASELINE = 253


def verdicts(
    oracle: Oracle,
    direction: str,
    subject: Key,
    other: Key,
    protocol: str,
    port: int | None,
    family: int | None,
    *,
    baseline: bool,
) -> set[str]:
    """Return the actions of the first matching rules by tier, priority and position; several if they tie.

    ``baseline`` selects the policies that come after those of Kubernetes, instead of those before.
    """
    found = []
    for compiled in oracle.native():
        document = compiled.document
        if (document["tierPriority"] >= BASELINE) != baseline:
            continue
        if any(map(oracle.barred, compiled.targets)):
            continue  # in force nowhere
        order = (document["tierPriority"], document["priority"])
        for rule in document.get("rules", ()):
            if rule["direction"] == direction and _fits(
                oracle, compiled, rule, subject, other, protocol, port, family
            ):
                action = rule["action"]
                if action == "Allow" and rule.get("l7Protocols") and protocol != "TCP":
                    action = "Reject"  # only TCP carries HTTP or TLS
                found.append(((*order, rule.get("priority", 0)), action))
    return {action for place, action in found if place == min(found)[0]}


def _fits(
    oracle: Oracle,
    compiled: Compiled,
    rule: Mapping[str, Any],
    subject: Key,
    other: Key,
    protocol: str,
    port: int | None,
    family: int | None,
) -> bool:
    names = rule.get("appliedToGroups") or compiled.document.get("appliedToGroups", ())
    targets = [group for group in compiled.targets if group.name in names]
    if not any(_has(oracle, group, subject) for group in targets):
        return False
    peer = rule["from"] if rule["direction"] == "In" else rule["to"]
    selected = any(
        _has(oracle, group, other) for group in compiled.peers if group.name in peer.get("addressGroups", ())
    )
    address = oracle.address(other, family)
    by_address = any(
        in_cidr(address, cidr_text(block["cidr"]))
        and not any(in_cidr(address, cidr_text(each)) for each in block.get("except", ()))
        for block in peer.get("ipBlocks", ())
    )
    if not selected and not by_address:
        return False
    services = rule.get("services")
    if port is None or not services:
        return True
    destination = subject if rule["direction"] == "In" else other
    for service in services:
        wanted = service.get("port")
        if service.get("protocol", protocol) != protocol or "srcPort" in service:
            continue
        if isinstance(wanted, str):
            # On egress a name can be resolved for pods that the rule selects, not for addresses.
            if (selected or rule["direction"] == "In") and (port, wanted, protocol) in named_ports(
                oracle.pods[destination]
            ):
                return True
        elif wanted is None or wanted <= port <= service.get("endPort", wanted):
            return True
    return False


def _has(oracle: Oracle, group: Chosen, pod: Key) -> bool:
    return any(
        member is not None and member.kind == "pod" and (member.namespace, member.pod) == pod
        for part in group.parts
        for _, _, member, _ in oracle.selected(part)
    )


def cidr_text(net: Mapping[str, Any]) -> str:
    raw = base64.b64decode(net["ip"])
    address: Any = ipaddress.ip_address(raw)
    return f"{address.ipv4_mapped or address}/{net.get('prefixLength', 0)}"

"""Fetch the Open vSwitch flows that enforce a verdict, with their packet counts, from the Node's agent."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass, field
from typing import Any

from antctl.api.session import Session, status_message
from antctl.errors import CommandError
from antctl.output import decode

Document = dict[str, Any]

# What /ovsflows calls the types of policies.
TYPES = {
    "K8sNetworkPolicy": "K8sNP",
    "AntreaNetworkPolicy": "ANNP",
    "AntreaClusterNetworkPolicy": "ACNP",
    "AdminNetworkPolicy": "ANP",
    "BaselineAdminNetworkPolicy": "BANP",
    "K8sClusterNetworkPolicy": "K8sCNP",
}
# As docs/tasks/external-nodes.md installs it. An external node's agent does not publish its address.
ON_MACHINE = "POD_NAME=antrea-agent ANTREA_RUN_DIR=/var/lib/antrea /opt/antrea/bin/antctl"
_COUNTS = re.compile(r"(?:^|\s)table=\w*Metric\b")  # the flow's own table, not that of a ct action
_PACKETS = re.compile(r"\bn_packets=(\d+)")


@dataclass
class Flows:
    """The enforcing flows. ``unknown`` is the reason if they could not be fetched."""

    flows: list[str] = field(default_factory=list)
    unknown: str = ""

    @property
    def packets(self) -> int:
        return sum(int(found[1]) for flow in self.flows if (found := _PACKETS.search(flow)))

    def document(self) -> Document:
        if self.flows:
            return {"flows": self.flows, "packets": self.packets}
        return {"flowsUnknown": self.unknown} if self.unknown else {}


def enforcing(session: Session, direction: str, answer: Document, pod: Document | None) -> Flows:
    """Return the flows that enforce the verdict for a Pod in one direction (In or Out)."""
    node = (answer.get("enforcement") or {}).get("node")
    rule = answer.get("decisive")
    isolating = answer.get("isolating") or []
    if not node or not (rule or isolating):
        return Flows()
    query = _policy(rule["policy"] if rule else isolating[0])
    if rule:
        query["rule"] = rule["rule"]
    elif pod is not None:
        query |= {"isolated": f"{pod['namespace']}/{pod['name']}", "direction": direction}
    if "/" in node:
        flags = shlex.join(f"--{name}={value}" for name, value in query.items())
        return Flows(unknown=f"run as root on the machine {node}: {ON_MACHINE} get ovsflows {flags}")
    from antctl.api import agent
    from antctl.api.transport import TransportError

    try:
        answered = session.request("/ovsflows", query, endpoint=agent.direct(session, node), silence=10.0)
    except (CommandError, TransportError) as error:
        return Flows(unknown=f"the agent of Node {node} was not asked: {error}")
    if answered.status >= 400:
        return Flows(unknown=f"the agent of Node {node} says: {status_message(answered)}")
    lines = [str(entry.get("flow", "")) for entry in decode(answered.body) or ()]
    return counting(lines) if rule else Flows(lines)


def counting(lines: list[str]) -> Flows:
    """Pick a rule's flows in the Metric tables, which count all packets that it decided."""
    return Flows([line for line in lines if _COUNTS.search(line)] or lines)


def _policy(reference: Document) -> dict[str, str]:
    query = {"networkpolicy": reference["name"]}
    if reference.get("namespace"):
        query["namespace"] = reference["namespace"]
    if reference.get("type") in TYPES:
        query["type"] = TYPES[reference["type"]]
    return query

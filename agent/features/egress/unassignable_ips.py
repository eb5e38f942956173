"""Publish the Egress IPs that this Node fails to assign, so that another Node takes them.

Failures go into a Node annotation, and all agents, including this one, then skip the Node for those IPs. If
no Node is left, the Egress's condition shows the errors. An entry is removed once a periodic retry succeeds.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from ipaddress import ip_address

import msgspec

from agent.core.nodes.annotation import annotate_node
from agent.core.nodes.objects import REFUSED_ANNOTATION, NodeFacts
from agent.features.egress.model import Subnet, parse_ip
from agent.features.egress.parts import HostAddresses
from agent.net.model import IPAddress
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from runtime.health import Severity
from runtime.loopclock import loop_time
from runtime.workqueue import ReconcileLoop

RETRY = 60.0  # seconds between assignment retries
_LONGEST = 200  # letters of a reason

Reasons = dict[str, str]  # by the address's text
_decode = msgspec.json.Decoder(Reasons).decode


class Refused:
    """An immutable snapshot of the unassignable IPs in all Nodes' annotations."""

    def __init__(self, nodes: Iterable[NodeFacts] = ()) -> None:
        self._by_node = {node.name: found for node in nodes if (found := _read(node))}

    def by(self, text: str, node: str) -> str:
        """Return why ``node`` failed to assign the IP, or "" if it has reported no failure."""
        found = self._by_node.get(node)
        return found.get(str(parse_ip(text)), "") if found else ""

    def of(self, node: str) -> Mapping[str, str]:
        return self._by_node.get(node, {})


def _read(node: NodeFacts) -> Reasons:
    if not node.refused:
        return {}
    try:
        return {str(ip_address(text)): why for text, why in _decode(node.refused).items()}
    except ValueError:  # not written by an agent
        return {}


class UnassignableIPReporter:
    """Maintains this Node's annotation of unassignable IPs. Start it with ``run``."""

    def __init__(
        self, client: RestClient, node: str, known: Callable[[], Refused], host: HostAddresses
    ) -> None:
        """Create the reporter. ``known`` returns the current annotations of all Nodes."""
        self._client = client
        self._node = node
        self._known = known
        self._host = host
        self._reasons: Reasons | None = None  # None before the first review
        self._tried = -RETRY
        self._loop = ReconcileLoop(
            "unassignable-egress-ips",
            self._annotate,
            expected=(ApiError, ConnectionFailed),
            severity=Severity.WARNING,
        )

    async def review(self, pooled: Mapping[IPAddress, Subnet | None], here: Collection[IPAddress]) -> None:
        """Record new assignment failures and periodically retry old ones. Host errors propagate.

        ``pooled`` has all Egress IPs from pools, ``here`` those placed on this Node.
        """
        said = {ip_address(text): why for text, why in self._known().of(self._node).items()}
        refused: Mapping[IPAddress, str] = {
            ip: why for ip, why in said.items() if ip in pooled and ip not in here
        }
        if refused and loop_time() >= self._tried + RETRY:
            self._tried = loop_time()
            refused = await self._host.try_out({ip: pooled[ip] for ip in refused})
        if new := {ip: why for ip, why in self._host.refused.items() if ip in here}:
            self._tried = loop_time()
            refused = {**refused, **new}
        self._reasons = {str(ip): refused[ip][:_LONGEST] for ip in sorted(refused, key=str)}
        if self.news() is not None:
            self._loop.trigger()

    def news(self) -> dict[str, str | None] | None:
        """Return the annotation patch, or None if the Node is up to date. A None value deletes it."""
        if self._reasons is None or self._reasons == self._known().of(self._node):
            return None
        return {REFUSED_ANNOTATION: msgspec.json.encode(self._reasons).decode() if self._reasons else None}

    async def run(self) -> None:
        """Update the annotation until cancelled."""
        await self._loop.run()

    async def _annotate(self) -> None:
        if (news := self.news()) is not None:
            await annotate_node(self._client, self._node, news)

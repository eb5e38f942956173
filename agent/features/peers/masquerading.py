"""Find the conntrack entries of Pods that began while the masquerade rule was missing, or before noSNAT.

After a brief flush of the Node's rules, a client that keeps its source port would never get a reply.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

from agent.core.conntrack.entries import HOST_ZONE, Correction, Entry, Judge
from agent.core.conntrack.reconciler import ConntrackReconciler, Pending
from agent.net.model import IPAddress, IPNetwork, NodeConfig
from agent.net.packet import address


class MasqueradedConnections:
    """A conntrack check. It runs only after a change, since other programs may also masquerade Pods."""

    def __init__(
        self, reconciler: ConntrackReconciler, node: NodeConfig, host_ips: Callable[[], Collection[IPAddress]]
    ) -> None:
        self._node = node
        self._host_ips = host_ips
        self._inside: Collection[IPNetwork] = ()
        self._changed = Pending[None](reconciler)
        reconciler.checks.append(self)

    def note_change(self, inside: Collection[IPNetwork]) -> None:
        """Record that the rule has appeared or gone. ``inside`` has the Pod CIDRs, which it exempts."""
        self._inside = inside
        self._changed.add([None])

    def judge(self) -> Judge | None:
        return self._judge if self._changed.current() else None

    def _judge(self, entry: Entry) -> Correction | None:
        if entry.zone != HOST_ZONE or entry.is_stream or entry.responder != entry.destination:
            return None
        source, destination, seen_as = (
            address(each)[0] for each in (entry.source, entry.destination, entry.reply_to)
        )
        if (
            any(source in cidr for cidr in self._node.pod_cidrs)
            and (seen_as in self._host_ips() if self._node.no_snat else seen_as == source)
            and not any(destination in cidr for cidr in self._inside)
        ):
            return Correction.DELETE
        return None

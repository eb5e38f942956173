"""Define which conntrack entries agree with the Egresses (see agent/core/conntrack/README.md).

This check finds the connections that have an Egress IP and should not, and the TCP connections that an Egress
takes over. Rules in ``snat`` find the other ones that need a local Egress IP. The entries of an IP that has
only moved to another Node stay, for the handover.

If the Egress IP is remote, only the bridge has an entry. Its label identifies the IP (see ``mark_flows``).
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Collection, Iterable, Sequence
from pathlib import Path

from agent.core.conntrack.entries import BRIDGE_ZONES, HOST_ZONE, Correction, Entry, Judge
from agent.core.conntrack.reconciler import ConntrackReconciler, Pending
from agent.core.interfaces import InterfaceStore
from agent.datapath.pipeline import registers as r
from agent.features.egress.mark_flows import tunnel_key
from agent.features.egress.recent_ips import RecentIPs
from agent.features.egress.usage import Usage
from agent.host.masquerade_source import masquerade_source
from agent.net.model import IPAddress
from agent.net.packet import address


class EgressConnections:
    """A conntrack check. ``usages`` returns the decisions whose flows OVS may have, newest first.

    ``masquerades`` is whether Pods without an Egress leave with an address of the host.
    """

    def __init__(
        self,
        reconciler: ConntrackReconciler,
        interfaces: InterfaceStore,
        usages: Callable[[], Sequence[Usage]],
        recent_ips: Path | None = None,
        *,
        masquerades: bool = True,
    ) -> None:
        self._masquerades = masquerades
        self._recent = RecentIPs(recent_ips)
        self._interfaces = interfaces
        self._usages = usages
        self._host_ips: set[bytes] = set()
        self._applied: object = None
        self._ips: set[bytes] = set()
        self._reconciler = reconciler
        # A deleted Egress leaves no trace, and an address of the host may also be used for masquerading.
        self._changed = Pending[bytes](reconciler)
        reconciler.checks.append(self)

    def applied(self, usage: Usage, leaving: Iterable[IPAddress], host_ips: Iterable[IPAddress]) -> None:
        """Record a finished pass. It has removed the source NAT rules of ``leaving``."""
        self._host_ips = {ip.packed for ip in host_ips}
        before, self._ips = self._ips, {local.ip.packed for local in usage.decision.ips}
        self._changed.add(ip.packed for ip in leaving)
        if self._applied is None:
            self._changed.add(self._recent.ips)
        if self._applied != (applied := (usage.decision.pods, usage.decision.ips, usage.excepted)):
            self._applied = applied
            self._changed.add(before | self._ips)
            self._reconciler.request()
        self._recent.replace({*self._ips, *self._changed.current()})

    def judge(self) -> Judge | None:
        if self._reconciler.starting:  # the Pods of Egresses may be unknown, and still have their flows
            return None
        usages, changed = list(self._usages()), self._changed.current()
        if self._applied is None:
            return None
        self._recent.replace({*self._ips, *changed})
        existing = {ip.packed for usage in usages for each in usage.egresses.values() if (ip := each.ip)}
        pods = {ip.packed: pod.key for pod in self._interfaces for ip in pod.ips}

        # Without ``rebind``, a local Egress IP leaves a TCP connection the address of the host.
        lenient = {local.ip.packed for usage in usages for local in usage.decision.ips if not local.rebind}

        @functools.cache
        def expected(source: bytes, destination: bytes) -> list[Collection[bytes]]:
            ip = address(destination)[0]
            return [usage.addresses((pods[source], ip.version), ip) for usage in usages]

        @functools.cache
        def keys(source: bytes, destination: bytes) -> set[int]:
            return {tunnel_key(address(ip)[0]) for ips in expected(source, destination) for ip in ips}

        @functools.cache
        def masqueraded_as(destination: bytes) -> bytes | None:
            ip = masquerade_source(address(destination)[0])
            return ip.packed if ip else None

        def is_valid(entry: Entry) -> bool:
            choices, used = expected(entry.source, entry.destination), entry.reply_to
            if any(used in ips for ips in choices):
                return True
            may_be_masqueraded = self._masquerades and used in self._host_ips and not all(choices)
            return may_be_masqueraded and used == masqueraded_as(entry.destination)

        def judge_label(entry: Entry) -> Correction | None:
            if not (entry.source in pods and entry.label(r.HAS_EGRESS_IP_LABEL) and entry.is_open_tcp):
                return None
            has_valid_key = entry.label(r.EGRESS_IP_LABEL) in keys(entry.source, entry.responder)
            return None if has_valid_key else Correction.END

        def judge(entry: Entry) -> Correction | None:
            if entry.zone in BRIDGE_ZONES:
                return judge_label(entry) if self._reconciler.synced else None
            used = entry.reply_to
            if entry.zone != HOST_ZONE or entry.responder != entry.destination or used == entry.source:
                return None
            if used in self._host_ips and entry.is_stream:
                if entry.source in pods and entry.is_open_tcp:
                    choices = expected(entry.source, entry.destination)
                    if all(ips and used not in ips and lenient.isdisjoint(ips) for ips in choices):
                        return Correction.END
                return None
            if used not in changed and (used in self._host_ips or used not in existing):
                return None
            if entry.source not in pods:
                return None if used in existing or used in self._host_ips else Correction.DELETE
            if is_valid(entry):
                return None
            return Correction.END if entry.is_open_tcp else Correction.DELETE

        return judge


async def flush_returning(reconciler: ConntrackReconciler, ips: Collection[IPAddress]) -> None:
    """Delete the entries from an earlier time at which this Node had these IPs. Raises OSError.

    The connections continued on another Node, so the kernel would treat their packets as invalid and skip
    SNAT. After the flush, conntrack picks them up midstream with the same port, and they survive the move.
    """
    packed = {ip.packed for ip in ips}
    await reconciler.correct(packed, lambda entry: Correction.DELETE if entry.reply_to in packed else None)

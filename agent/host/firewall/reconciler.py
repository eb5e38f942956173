"""Keep the agent's rules in the firewalls that the host uses, and describe what still drops its traffic."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

from agent.host.firewall import nftables, reverse_path
from agent.host.firewall.allowed import Allowed
from agent.host.firewall.iptables import BACKENDS, Backend, FilterTable
from agent.host.firewall.verdicts import Packet, needs_tracking
from runtime import log

logger = log.get(__name__)

_FIREWALLD = ("inet", "firewalld")


class Firewall:
    def __init__(self, host: Path, *, asymmetric_ipv6: bool = False, egress: bool = False) -> None:
        """``host`` contains the host's /proc. ``asymmetric_ipv6``: IPv6 tunnel packets arrive on a device
        that the route to their source does not use. ``egress``: the Egress routing tables are the agent's.
        """
        self._host = host
        self._asymmetric_ipv6 = asymmetric_ipv6
        self._egress = egress
        self._ipv6_rpfilter = "no"
        self._accepting = False
        self._tables: dict[Backend, FilterTable] = {}
        self._firewalld_state: object = None  # for which firewalld was last reconciled
        self.losses: set[str] = set()  # the runtime settings that the agent's reload of firewalld has lost
        self.detected = False  # whether the host has had an iptables filter table or firewalld

    @staticmethod
    def fingerprint() -> object:
        """Return a value that changes with the host's rules. Raises OSError.

        Legacy tables have neither events nor a generation, so only they cost a process.
        """
        legacy = [each.read() for each in BACKENDS if each.legacy and each.has_table("filter")]
        return nftables.generation(), legacy

    def reconcile(self, allowed: Allowed | None) -> list[str]:
        """Update the rules, or remove them if ``allowed`` is None. Return a message for each failure."""
        self._accepting = allowed is not None
        tables: dict[Backend, FilterTable] = {}
        errors = []
        for backend in BACKENDS:
            try:
                if table := self._reconcile_iptables(backend, allowed):
                    tables[backend] = table
            except OSError as error:
                errors.append(f"Cannot update the host's iptables rules: {error}.")
        self._tables = tables
        try:
            self._reconcile_firewalld(allowed)
        except OSError as error:
            errors.append(
                f"Cannot configure firewalld: {error}. Check `journalctl -u firewalld` on the Node."
            )
        return errors

    def _reconcile_iptables(self, backend: Backend, allowed: Allowed | None) -> FilterTable | None:
        if not backend.has_table("filter"):
            return None
        self.detected = True
        try:
            table = backend.read()
        except OSError as error:
            if backend.legacy:
                raise
            logger.debug("Treating the filter table as a native nftables table: %s", error)
            return None
        if backend.reconcile(table, allowed if allowed and backend.version in allowed.versions else None):
            logger.info("Updated Antrea's chains in the host firewall (%s)", backend.program)
            table = backend.read()
        return table

    def _reconcile_firewalld(self, allowed: Allowed | None) -> None:
        if not nftables.has_table(*_FIREWALLD):
            self._ipv6_rpfilter, self._firewalld_state = "no", None
            return
        from agent.host.firewall import firewalld  # most hosts do not need the D-Bus library

        self.detected = True
        state = allowed, nftables.fingerprint(*_FIREWALLD)
        if state == self._firewalld_state:
            return
        self._firewalld_state = None
        with firewalld.connect(self._host, self.losses.add) as daemon:
            self._ipv6_rpfilter = daemon.ipv6_rpfilter()
            if daemon.remove() if allowed is None else daemon.accept(allowed):
                logger.info("Updated Antrea's zone and policies in firewalld")
            else:
                self._firewalld_state = state

    def check(self, packets: Sequence[Packet]) -> list[str]:
        """Return a message for each chain that drops one of the packets. Raises OSError."""
        return sorted(set(self._problems(packets)))

    def needs_tracking(self, packets: Sequence[Packet]) -> bool:
        """Return whether a chain might drop one of the packets because it is untracked. Raises OSError."""
        return any(
            needs_tracking(table.count_verdicts, packet)
            for backend, table in self._tables.items()
            for packet in packets
            if packet.source.version == backend.version
        ) or any(
            needs_tracking(chain.count_verdicts, packet)
            for chain in self._native_chains()
            for packet in packets
        )

    def _native_chains(self) -> list[nftables.BaseChain]:
        """Return the base chains that are not in a filter table of iptables."""
        listed = {
            (nftables.family_of(backend.version), "filter", name)
            for backend, table in self._tables.items()
            if not backend.legacy
            for name in table.policies
        }
        return [chain for chain in nftables.base_chains() if chain[:3] not in listed]

    def _problems(self, packets: Sequence[Packet]) -> Iterator[str]:
        tables, setting = self._tables, "" if self._accepting else ", or set acceptPodTraffic: true"
        for backend, table in tables.items():
            dropped = [p for p in packets if p.source.version == backend.version and table.drops(p)]
            for hook in {packet.hook for packet in dropped}:
                subject = f"The {backend.program} chain {hook.upper()}"
                yield _describe(subject, [packet for packet in dropped if packet.hook == hook], setting)
        for chain in self._native_chains():
            if not (dropped := list(filter(chain.drops, packets))):
                continue
            if chain[:2] == _FIREWALLD:
                yield _describe("firewalld", dropped, setting)
            else:
                yield _describe(f"The nftables chain {' '.join(chain[:3])}", dropped, "")
        if self._asymmetric_ipv6 and self._ipv6_rpfilter == "strict":
            yield f"firewalld's reverse path filter drops IPv6 tunnel packets. {reverse_path.IPV6_REMEDY}"
        if self._egress:
            yield from reverse_path.egress_problems(self._ipv6_rpfilter in ("strict", "strict-forward"))


def _describe(subject: str, packets: Sequence[Packet], alternative: str) -> str:
    """Return one message for the packets that a chain drops. They have the same hook."""
    if packets[0].hook == "forward":
        devices = " and ".join(sorted({packet.device for packet in packets}))
        traffic, remedy = "Pod traffic", f"forwarded packets from and to {devices}"
    else:
        ports = {each.protocol.upper() + (f" port {each.port}" if each.port else "") for each in packets}
        traffic, remedy = "tunnel packets", f"{' and '.join(sorted(ports))} from the other Nodes"
    return f"{subject} drops {traffic}. Make it accept {remedy}{alternative}."

"""nftables rules that keep Pod traffic from crossing the network unencrypted.

They work without the agent or the IKE daemon, and drop: unencrypted tunnel packets in both directions; ICMP
errors that quote a decrypted tunnel packet; and packets to Pods on Nodes without a tunnel, which would take
the default route.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import ipaddress
import json
import math
import socket
import time
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from agent.host.nft import NftError, Table
from agent.host.nft_drops import drop, note_of
from agent.net.model import IPAddress, IPNetwork
from agent.net.tunnels import Tunnels
from agent.net.wellknown import FLOWTABLE, TUNNEL_PORTS
from apis.antrea.drops import DropReason
from runtime.errors import ConfigurationError
from runtime.files import replace_file

if TYPE_CHECKING:
    from agent.core.nodes.objects import NodeFacts

TABLE = "inet antrea-encryption"
COUNTERS = ("unencrypted_out", "unencrypted_in", "unknown_node")
REMEMBERED = 3600.0  # seconds for which a deleted Node's Pod CIDR stays guarded


class Unencrypted(NamedTuple):
    """The nftables matches for outgoing and incoming packets that are not encrypted."""

    leaving: str
    arriving: str


UNENCRYPTED = {
    "ipsec": Unencrypted('oifname != "lo" rt ipsec missing', 'iifname != "lo" meta ipsec missing'),
    "wireguard": Unencrypted('oifname != { "lo", "antrea-wg0" }', 'iifname != { "lo", "antrea-wg0" }'),
}
# ICMP errors, with the bit offsets of the quoted packet's protocol and UDP destination port.
_ERRORS = (
    ("icmp type destination-unreachable icmp code != frag-needed", 136, 240),
    ("icmpv6 type { destination-unreachable, parameter-problem }", 112, 400),
)


async def guard_new_tunnels(mode: str, tunnels: Tunnels, gateway: str) -> None:
    """Add guard rules before the tunnel port is created or changed, because existing flows use it at once.
    Existing rules stay, to cover the old tunnel type. Raises ConfigurationError.
    """
    try:
        await Table(FLOWTABLE).remove()  # offloaded connections of an earlier traffic mode skip all rules
        await Table(TABLE).change(f"table {TABLE} {{\n{ruleset(tunnels, UNENCRYPTED[mode], gateway, ())}}}\n")
    except NftError as error:
        raise ConfigurationError(
            f"The rules that keep unencrypted packets off the network cannot be set: {error}. "
            f"Use a kernel with nftables and {mode}."
        ) from error


async def confine_pods(gateway: str) -> None:
    """Block all Pod traffic routed off the Node until the next ``Guard.apply``; used when the Pod ranges are
    unknown. Raises NftError, OSError or TimeoutError.
    """
    await Table(TABLE).change(
        f"table {TABLE}\n"
        f"add chain {TABLE} confined {{ type filter hook forward priority 300; policy accept; }}\n"
        f"flush chain {TABLE} confined\n"
        f'add rule {TABLE} confined iifname "{gateway}" oifname != "{gateway}" '
        f"{drop(DropReason.UNKNOWN_NODE)}\n"
    )


def ruleset(
    tunnels: Tunnels,
    unencrypted: Unencrypted,
    gateway: str,
    pods: Collection[IPNetwork],
    nodes: Collection[IPAddress] = (),
) -> str:
    """Return the guard table's chains. ``nodes`` has the Node IPs to exempt within the ranges ``pods``."""
    leaving = [f"{tunnels.match} {unencrypted.leaving} {drop(DropReason.UNENCRYPTED, 'unencrypted_out')}"]
    arriving = [f"{tunnels.match} {unencrypted.arriving} {drop(DropReason.UNENCRYPTED, 'unencrypted_in')}"]
    # Cover all tunnel types: during a change of tunnelType, peers still send the old type.
    ports = ", ".join(map(str, sorted({*TUNNEL_PORTS.values(), tunnels.port} - {0})))
    quoting = [
        f'{error} @th,{protocol},8 {tunnel} oifname != {{ "lo", "{gateway}" }} {drop(DropReason.UNENCRYPTED)}'
        for error, protocol, port in _ERRORS
        for tunnel in (socket.IPPROTO_GRE, f"{socket.IPPROTO_UDP} @th,{port},16 {{ {ports} }}")
    ]
    for version, family in ((4, "ip"), (6, "ip6")):
        cidrs: list[Any] = [cidr for cidr in pods if cidr.version == version]
        if cidrs:
            listed = ", ".join(map(str, ipaddress.collapse_addresses(cidrs)))
            if spared := ", ".join(sorted(str(ip) for ip in nodes if ip.version == version)):
                leaving.append(f"{family} daddr {{ {spared} }} accept")
            leaving.append(
                f'{family} daddr {{ {listed} }} oifname != {{ "lo", "{gateway}" }} '
                + drop(DropReason.UNKNOWN_NODE, "unknown_node")
            )
    return "".join(
        "\n    ".join((f"  chain {chain} {{", f"type filter hook {hook}; policy accept;", *rules)) + "\n  }\n"
        for chain, hook, rules in (
            ("leaving", "postrouting priority 300", leaving),
            ("arriving", "prerouting priority -300", arriving),
            ("quoting", "output priority 300", quoting),
        )
    )


class PodCIDRs:
    """The Pod CIDRs of current and recently deleted Nodes, persisted for use before Nodes have synced."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.left: dict[IPNetwork, float] = {}  # Unix time of the Node's deletion; 0 while it exists
        with contextlib.suppress(
            OSError, ValueError, TypeError, AttributeError, OverflowError, RecursionError
        ):
            stored = json.loads(path.read_bytes())
            self.left = {ipaddress.ip_network(cidr): float(left) for cidr, left in stored.items()}

    def update(self, present: Iterable[IPNetwork], now: float) -> None:
        left = {cidr: when or now for cidr, when in self.left.items() if now - (when or now) < REMEMBERED}
        left |= dict.fromkeys(present, 0.0)
        if left != self.left:
            self.left = left
            with contextlib.suppress(OSError):  # a full disk must not keep the rules from being set
                text = json.dumps({str(cidr): when for cidr, when in left.items()})
                replace_file(self._path, text.encode(), 0o600)


class NodeAddresses:
    """Node IPs inside the cluster's Pod ranges. Persisted, because one may be the API server's."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.spared: set[IPAddress] = set()
        with contextlib.suppress(OSError, ValueError, TypeError, RecursionError):
            self.spared = set(map(ipaddress.ip_address, json.loads(path.read_bytes())))

    def update(self, nodes: Iterable[NodeFacts], ranges: Collection[IPNetwork]) -> None:
        addresses = (ip for node in nodes for ip in (*node.node_ips, *node.transport_ips, *node.external_ips))
        spared = {ip for ip in addresses if any(ip in each for each in ranges)}
        if spared != self.spared:
            self.spared = spared
            with contextlib.suppress(OSError):
                replace_file(self._path, json.dumps(list(map(str, spared))).encode(), 0o600)


class Guard:
    """Maintains the nftables table that drops unencrypted traffic. Persists its inputs in ``directory``."""

    def __init__(self, tunnels: Tunnels, unencrypted: Unencrypted, gateway: str, directory: Path) -> None:
        self.table = Table(TABLE, "unencrypted Pod traffic")
        self._cidrs = PodCIDRs(directory / "encrypted-cidrs.json")
        self._addresses = NodeAddresses(directory / "nodes-in-pod-ranges.json")
        self._ruleset = functools.partial(ruleset, tunnels, unencrypted, gateway)
        self._counted: dict[str, int] = {}  # by the present rules
        self._earlier = dict.fromkeys(COUNTERS, 0)  # by those that they have replaced
        self._applied = ""
        self._wanted = ""
        self._expiry = math.inf  # when the next pod CIDR is forgotten, in seconds since 1970

    @property
    def outdated(self) -> bool:
        """Whether a deleted Node's Pod CIDR has expired, so that ``apply`` must run again."""
        return time.time() >= self._expiry

    def _rules(self, ranges: Collection[IPNetwork], nodes: Collection[NodeFacts] | None) -> str:
        if nodes is not None:
            self._cidrs.update((cidr for node in nodes for cidr in node.pod_cidrs), time.time())
            self._addresses.update(nodes, ranges)
            self._expiry = min(filter(None, self._cidrs.left.values()), default=math.inf) + REMEMBERED
        return self._ruleset([*ranges, *self._cidrs.left], self._addresses.spared)

    async def apply(self, ranges: Collection[IPNetwork], nodes: Collection[NodeFacts] | None) -> None:
        """Install the rules for the cluster's Pod ``ranges`` and ``nodes`` (None if not synced yet). Raises
        NftError, OSError or TimeoutError.
        """
        self._wanted = await asyncio.to_thread(self._rules, ranges, nodes)
        await self.keep()

    async def keep(self) -> None:
        """Restore the rules of the last ``apply`` if the table differs. Raises like ``apply``."""
        rules, disturbed = self._wanted, self.table.disturbed()
        if disturbed or rules != self._applied:
            if self._applied and not disturbed:
                with suppress(NftError):  # unreadable counters must not delay the new rules
                    await self.dropped()
            self._applied, self._earlier, self._counted = "", self._total(), {}
            await self.table.change(self.table.text(rules))
            self._applied = rules

    async def dropped(self) -> dict[str, int]:
        """Return the dropped packet count for each name in ``COUNTERS``. Raises like ``apply``."""
        if counted := await self.table.packets_by_comment():
            self._counted = {note_of(comment): packets for comment, packets in counted.items()}
        else:  # the table was deleted without a notification
            self._applied = ""
        return self._total()

    def _total(self) -> dict[str, int]:
        return {name: packets + self._counted.get(name, 0) for name, packets in self._earlier.items()}

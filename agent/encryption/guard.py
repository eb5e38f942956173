"""The packet filter that drops pods' packets where they would be readable between nodes.

It needs neither agent nor IKE daemon to run, and closes three ways: a tunnel's packet that is not encrypted,
in either direction; an ICMP error that quotes one after its decryption; and a packet for a pod to whose node
there is no tunnel, which would take the default route.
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
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from agent.container.files import replace_file
from agent.model import IPAddress, IPNetwork
from agent.nodes.nft import NftError, Table
from runtime.errors import ConfigurationError

if TYPE_CHECKING:
    from agent.nodes.objects import NodeFacts

TABLE = "inet antrea-encryption"
PORTS = {"geneve": 6081, "vxlan": 4789}
COUNTERS = ("unencrypted_out", "unencrypted_in", "unknown_node")
REMEMBERED = 3600.0  # seconds for which the pod CIDR of a node that has left is still one of pods


class Tunnels:
    """``kind`` as in tunnelType; ``port`` 0: the usual one. GRE has none."""

    def __init__(self, kind: str, port: int) -> None:
        self.port = PORTS.get(kind, 0) and (port or PORTS[kind])

    @property
    def match(self) -> str:
        """For nftables."""
        return f"udp dport {self.port}" if self.port else "meta l4proto gre"


class Unencrypted(NamedTuple):
    """Matches of nftables for the packets that a mode does not protect."""

    leaving: str
    arriving: str


UNENCRYPTED = {
    "ipsec": Unencrypted('oifname != "lo" rt ipsec missing', 'iifname != "lo" meta ipsec missing'),
    "wireguard": Unencrypted('oifname != { "lo", "antrea-wg0" }', 'iifname != { "lo", "antrea-wg0" }'),
}
# ICMP errors, and at which bits of theirs the quoted packet has its protocol and its UDP destination port.
_ERRORS = (
    ("icmp type destination-unreachable icmp code != frag-needed", 136, 240),
    ("icmpv6 type { destination-unreachable, parameter-problem }", 112, 400),
)


async def guard_new_tunnels(mode: str, tunnels: Tunnels, gateway: str) -> None:
    """Before the tunnel port is made or changed: an earlier agent's flows send into it at once. That agent's
    rules stay, for a port of another type. Raises ConfigurationError."""
    try:
        await Table(TABLE).change(f"table {TABLE} {{\n{ruleset(tunnels, UNENCRYPTED[mode], gateway, ())}}}\n")
    except NftError as error:
        raise ConfigurationError(
            f"The rules that keep unencrypted packets off the network cannot be set: {error}. "
            f"Use a kernel with nftables and {mode}."
        ) from error


async def confine_pods(gateway: str) -> None:
    """Where any address may be a pod's, no packet of a pod is routed off the node, until the next
    ``Guard.apply``. Raises NftError, OSError, TimeoutError."""
    await Table(TABLE).change(
        f"add chain {TABLE} confined {{ type filter hook forward priority 300; policy accept; }}\n"
        f"flush chain {TABLE} confined\n"
        f'add rule {TABLE} confined iifname "{gateway}" oifname != "{gateway}" counter drop\n'
    )


def ruleset(
    tunnels: Tunnels,
    unencrypted: Unencrypted,
    gateway: str,
    pods: Collection[IPNetwork],
    nodes: Collection[IPAddress] = (),
) -> str:
    """The table's chains. ``nodes``: addresses within ``pods`` that are no pod's."""
    leaving = [f'{tunnels.match} {unencrypted.leaving} counter drop comment "unencrypted_out"']
    arriving = [f'{tunnels.match} {unencrypted.arriving} counter drop comment "unencrypted_in"']
    # Of all types: while tunnelType is changed, peers still send the one for which there is no port any more.
    ports = ", ".join(map(str, sorted({*PORTS.values(), tunnels.port} - {0})))
    quoting = [
        f'{error} @th,{protocol},8 {tunnel} oifname != {{ "lo", "{gateway}" }} drop'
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
                'counter drop comment "unknown_node"'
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
    """Those of the nodes and of nodes that have left lately, on disk for an agent that knows no nodes yet."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.left: dict[IPNetwork, float] = {}  # when its node did, in seconds since 1970; 0: it is there
        with contextlib.suppress(OSError, ValueError, TypeError, AttributeError):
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
    """Those that lie in the cluster's pod ranges. On disk, because the Kubernetes API may be at one."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.spared: set[IPAddress] = set()
        with contextlib.suppress(OSError, ValueError, TypeError):
            self.spared = set(map(ipaddress.ip_address, json.loads(path.read_bytes())))

    def update(self, nodes: Iterable[NodeFacts], ranges: Collection[IPNetwork]) -> None:
        addresses = (ip for node in nodes for ip in (*node.node_ips, *node.transport_ips, *node.external_ips))
        spared = {ip for ip in addresses if any(ip in each for each in ranges)}
        if spared != self.spared:
            self.spared = spared
            with contextlib.suppress(OSError):
                replace_file(self._path, json.dumps(list(map(str, spared))).encode(), 0o600)


class Guard:
    """Keeps the table. What it remembers is in ``directory``."""

    def __init__(self, tunnels: Tunnels, unencrypted: Unencrypted, gateway: str, directory: Path) -> None:
        self.table = Table(TABLE)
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
        """Whether ``apply`` would make other rules of the same ranges and nodes by now."""
        return time.time() >= self._expiry

    def _rules(self, ranges: Collection[IPNetwork], nodes: Collection[NodeFacts] | None) -> str:
        if nodes is not None:
            self._cidrs.update((cidr for node in nodes for cidr in node.pod_cidrs), time.time())
            self._addresses.update(nodes, ranges)
            self._expiry = min(filter(None, self._cidrs.left.values()), default=math.inf) + REMEMBERED
        return self._ruleset([*ranges, *self._cidrs.left], self._addresses.spared)

    async def apply(self, ranges: Collection[IPNetwork], nodes: Collection[NodeFacts] | None) -> None:
        """``ranges``: the cluster's. None: nodes are not known. Raises NftError, OSError, TimeoutError."""
        self._wanted = await asyncio.to_thread(self._rules, ranges, nodes)
        await self.keep()

    async def keep(self) -> None:
        """The rules of the last ``apply`` are there, whoever has changed them. Raises as that does."""
        rules, disturbed = self._wanted, self.table.disturbed()
        if disturbed or rules != self._applied:
            if self._applied and not disturbed:
                await self.dropped()
            self._applied, self._earlier, self._counted = "", self._total(), {}
            await self.table.change(self.table.text(rules))
            self._applied = rules

    async def dropped(self) -> dict[str, int]:
        """Packets, by the names in ``COUNTERS``. Raises as ``apply`` does."""
        if counted := await self.table.packets_by_comment():
            self._counted = counted
        else:  # the table has gone, and nobody has told
            self._applied = ""
        return self._total()

    def _total(self) -> dict[str, int]:
        return {name: packets + self._counted.get(name, 0) for name, packets in self._earlier.items()}

"""The link between the clusters of a ClusterSet, and its partitions.

    LAB-ctl:     wan (bridge, 172.29.0.1) -- routes to the other clusters' nodes
                  |
    LAB-c2-ctl:  wan (bridge, 172.29.0.2)

Only node addresses are routed, so Pod traffic must pass through gateways.
"""

from __future__ import annotations

from collections.abc import Sequence

from lab.addressing import API_PORT, UNDERLAY_MTU, link_address, underlay_cidr
from lab.directory import LabDirectory, LabFacts
from lab.errors import LabError
from lab.nodes import netns
from lab.shell import run

_DROP_NODES = """\
chain nodes {
  type filter hook forward priority 0
  iifname "wan" oifname != "wan" drop
  iifname != "wan" oifname "wan" drop
}
"""
_DROP_API = """\
chain api_in { type filter hook input priority 0; iifname "wan" drop; }
chain api_out { type filter hook postrouting priority 0; oifname "wan" ip daddr 172.29.0.0/24 drop; }
"""
PARTITIONS = {"all": _DROP_NODES + _DROP_API, "nodes": _DROP_NODES, "api": _DROP_API}


async def prepare(directory: LabDirectory, facts: LabFacts) -> None:
    """Give a cluster its address on the link, and routes to the other clusters' nodes."""
    commands = f"""\
link add wan address 02:00:00:00:29:{facts.cluster:02x} mtu {UNDERLAY_MTU} type bridge
link set wan up
addr add {link_address(facts.cluster)}/24 dev wan
"""
    for other in range(1, len(facts.clusterset) + 1):
        if other != facts.cluster:
            commands += f"route add {underlay_cidr(other)} via {link_address(other)}\n"
    await netns.batch(directory.control_netns, commands)


async def connect(clusters: Sequence[LabDirectory]) -> None:
    """Link running clusters to the first one."""
    mtu = f"mtu {UNDERLAY_MTU}"
    for number, other in enumerate(clusters[1:], 2):
        await netns.batch(
            clusters[0].control_netns,
            f"link add wan{number} {mtu} type veth peer name wan1 {mtu} netns {other.control_netns}\n"
            f"link set wan{number} master wan up\n",
        )
        await netns.batch(other.control_netns, "link set wan1 master wan up\n")
    await _forward_api_ports(clusters)


async def _forward_api_ports(clusters: Sequence[LabDirectory]) -> None:
    """Make the APIs' loopback URLs work in the control namespaces too.

    The leader's URL in a ClusterSet is used both by antctl on the host and by the member's controller.
    """
    rules = "".join(
        f"ip daddr 127.0.0.1 tcp dport {facts.api_port} dnat to {link_address(facts.cluster)}:{API_PORT}\n"
        for facts in map(LabDirectory.facts, clusters)
    )
    chains = f"""\
chain output {{ type nat hook output priority -100; {rules} }}
chain postrouting {{ type nat hook postrouting priority 100; oifname "wan" ip saddr 127.0.0.1 masquerade; }}
"""
    for directory in clusters:
        await netns.write_sysctls(directory.control_netns, {"net/ipv4/conf/wan/route_localnet": "1"})
        await _replace_table(directory, "api_ports", chains)


async def set_partition(directory: LabDirectory, traffic: str | None) -> None:
    """Silently drop ``traffic``, a key of PARTITIONS, to and from other clusters. None drops nothing."""
    if traffic is not None and traffic not in PARTITIONS:
        raise LabError(f"the partition {traffic!r} is unknown; choose one of {', '.join(PARTITIONS)}")
    await _replace_table(directory, "partition", PARTITIONS[traffic] if traffic else "")
    (directory.path / "partition").write_text(traffic or "")


def partition_of(directory: LabDirectory) -> str:
    """Return the cluster's current key of PARTITIONS, or an empty string."""
    path = directory.path / "partition"
    return path.read_text() if path.exists() else ""


async def _replace_table(directory: LabDirectory, name: str, chains: str) -> None:
    script = f"add table ip {name}\ndelete table ip {name}\ntable ip {name} {{\n{chains}}}\n"
    place = netns.path_of(directory.control_netns)
    await run(["nsenter", f"--net={place}", "nft", "-f", "-"], stdin=script.encode())

"""Describe the paths that lose probes, with the port or route that each one needs."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from agent.config import AgentConfig
from agent.net.traffic import Path
from agent.net.tunnels import Tunnels
from agent.net.wellknown import PROBE_PORT, PROBE_REPLY_PORT
from apis.antrea.connectivity import State
from apis.antrea.health import CONNECTIVITY
from runtime.health import Finding

_TUNNEL_NAMES = {"geneve": "Geneve", "vxlan": "VXLAN", "gre": "GRE", "stt": "STT"}


class Failure(NamedTuple):
    node: str
    ip_version: int
    state: State
    path: Path
    egress_ip: str = ""  # if the path is the tunnel to it


def describe(own: str, config: AgentConfig, failures: Iterable[Failure]) -> Iterator[Finding]:
    """Yield one finding for all Nodes that fail in the same way."""
    versions: dict[tuple[str, State, Path, str], list[int]] = {}
    for each in failures:
        versions.setdefault((each.node, each.state, each.path, each.egress_ip), []).append(each.ip_version)
    groups: dict[tuple[State, Path, str, str], list[str]] = {}
    for (node, state, path, egress_ip), numbers in sorted(versions.items(), key=lambda item: item[0][0]):
        families = " and ".join(f"IPv{number}" for number in sorted(numbers))
        groups.setdefault((state, path, families, egress_ip), []).append(node)
    for (state, path, families, egress_ip), nodes in groups.items():
        carrier, remedy = _tunnel(config) if path is Path.TUNNEL else _route(path)
        peers = f"{f'the Egress IP {egress_ip}' if egress_ip else 'Pods'} on {', '.join(nodes)}"
        if egress_ip:
            remedy += f" The network must also route and allow the tunnel's packets to {egress_ip}."
        if state is State.UNREACHABLE:
            cause = f"Pods on {own} cannot reach {peers}: all"
        else:
            cause = f"Pods on {own} lose packets to or from {peers}: many"
            remedy = f"Look for a faulty or overloaded link, or a rate limit, between these Nodes. {remedy}"
        cause += f" {families} probes are lost {carrier}."
        yield Finding(CONNECTIVITY, cause, remedy, nodes=tuple(nodes))


def _tunnel(config: AgentConfig) -> tuple[str, str]:
    tunnels = Tunnels(config.tunnel_type, config.tunnel_port)
    if config.encryption == "wireguard":
        name, ports = "WireGuard", f"UDP port {config.wire_guard.port}"
    elif config.encryption == "ipsec":
        name, ports = "IPsec", "ESP, and UDP ports 500 and 4500"
    else:
        name = _TUNNEL_NAMES[config.tunnel_type]
        ports = f"{tunnels.protocol.upper()} port {tunnels.port}" if tunnels.port else "IP protocol 47"
    return (
        f"in the {name} tunnel ({ports})",
        f"Check that every firewall between these Nodes allows {ports} in both directions, and that Open "
        "vSwitch runs on each of them.",
    )


def _route(path: Path) -> tuple[str, str]:
    allow = (
        f"every firewall between these Nodes allows Pod addresses, including UDP ports {PROBE_PORT} and "
        f"{PROBE_REPLY_PORT}"
    )
    if path is Path.NEIGHBOUR:
        return (
            "on the direct route between their Pod CIDRs",
            f"Check that {allow}. In a cloud, turn off the source and destination check.",
        )
    return (
        "on the network's route between their Pod CIDRs",
        f"Check that the routers have a route to each Node's Pod CIDR, and that {allow}.",
    )

"""The addresses of a lab. Every lab uses the same ones: its namespaces have no link to the host's network
nor to another lab's.

management  172.30.0.0/16          IPv4 in every lab: kubelet, agent and controller reach the API over it
underlay    172.31.0.0/16, fd00:31::/64          the nodes' own addresses (InternalIP); tunnels
  or two    172.31.S.0/24, fd00:31:0:S::/64      S is 0 for nodes with an odd index and 1 for the others
outside     172.31.0.254, fd00:31::fe            a host that belongs to no cluster, and the nodes' router.
                                                 With two subnets it is 254 in both and knows the pod CIDRs
pods        10.10.N.0/24, fd00:10:10:N::/64     of the node with index N, counted from 1
"""

from __future__ import annotations

from dataclasses import dataclass

MAX_NODES = 200
MAX_EXTERNAL_NODES = 20  # their indexes follow those of the nodes
CONTROL_ADDRESS = "172.30.0.1"  # of the API and the first antrea-controller; the next has the next address
MAX_CONTROLLERS = 5
API_PORT = 6443
CONTROLLER_PORT = 10349
UNDERLAY_MTU = 1600  # pods have 1450, Geneve adds at most 100 with IPv6 outside


def controller_addresses(count: int) -> tuple[str, ...]:
    """Of the replicas of antrea-controller in a lab with nodes."""
    return tuple(f"172.30.0.{number}" for number in range(1, count + 1))


def cluster_cidrs(family: str) -> tuple[str, ...]:
    """Out of which all nodes' pod CIDRs come."""
    return {"ipv4": ("10.10.0.0/16",), "ipv6": ("fd00:10:10::/48",)}.get(
        family, ("10.10.0.0/16", "fd00:10:10::/48")
    )


def service_cidrs(family: str) -> tuple[str, ...]:
    return {"ipv4": ("10.96.0.0/16",), "ipv6": ("fd00:96::/108",)}.get(
        family, ("10.96.0.0/16", "fd00:96::/108")
    )


OUTSIDE = {4: "172.31.0.254", 6: "fd00:31::fe"}  # by IP version


def routers(subnet: int, family: str, subnets: int = 2) -> tuple[str, ...]:
    """The addresses in a subnet of the host outside, with prefix length. Of two subnets it is the router."""
    v4, v6 = (f"172.31.{subnet}.254/{16 if subnets == 1 else 24}",), (f"fd00:31:0:{subnet}::fe/64",)
    return {"ipv4": v4, "ipv6": v6}.get(family, v4 + v6)


@dataclass(frozen=True, slots=True)
class NodeAddresses:
    index: int
    management: str  # without prefix length
    underlay: tuple[str, ...]  # one or two, without prefix length
    underlay_prefixed: tuple[str, ...]
    pod_cidrs: tuple[str, ...]
    subnet: int = 0  # of the underlay


def node_addresses(index: int, family: str, subnets: int = 1) -> NodeAddresses:
    """What the node with this index (1…200) gets in a lab of family ipv4, ipv6 or dual, on an underlay of
    one subnet or two."""
    if not 1 <= index <= MAX_NODES:
        raise ValueError(f"node index {index} is out of 1…{MAX_NODES}")
    v4 = family in ("ipv4", "dual")
    v6 = family in ("ipv6", "dual")
    subnet = (index + 1) % subnets
    ipv4, ipv6 = (
        f"172.31.{subnet}.{index}",
        f"fd00:31:0:{subnet}::{index:x}" if subnet else f"fd00:31::{index:x}",
    )
    underlay = ([ipv4] if v4 else []) + ([ipv6] if v6 else [])
    prefixed = ([f"{ipv4}/{16 if subnets == 1 else 24}"] if v4 else []) + ([f"{ipv6}/64"] if v6 else [])
    cidrs = ([f"10.10.{index}.0/24"] if v4 else []) + ([f"fd00:10:10:{index:x}::/64"] if v6 else [])
    return NodeAddresses(index, f"172.30.1.{index}", tuple(underlay), tuple(prefixed), tuple(cidrs), subnet)

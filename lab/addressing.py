"""The addresses of a lab. Every lab uses the same ones: its namespaces have no link to the host's network
nor to another lab's.

management  172.30.0.0/16          IPv4 in every lab: kubelet, agent and controller reach the API over it
underlay    172.31.0.0/16, fd00:31::/64          the nodes' own addresses (InternalIP); tunnels
  or two    172.31.S.0/24, fd00:31:0:S::/64      S is 0 for nodes with an odd index and 1 for the others
outside     172.31.0.254, fd00:31::fe            a host that belongs to no cluster, and the nodes' router.
                                                 With two subnets it is 254 in both and knows the pod CIDRs
pods        10.10.N.0/24, fd00:10:10:N::/64     of the node with index N, counted from 1

In a ClusterSet, these are the addresses of cluster 1. The other clusters differ in three ranges:

cluster     underlay        Pods           Services       on the link between the clusters
2           172.22.0.0/16   10.11.0.0/16   10.97.0.0/16   172.29.0.2
3           172.23.0.0/16   10.12.0.0/16   10.98.0.0/16   172.29.0.3, and so on
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from ipaddress import ip_interface

MAX_CLUSTERS = 5
MAX_NODES = 200
MAX_EXTERNAL_NODES = 20  # their indexes follow those of the nodes
SPARE_HOSTS = range(MAX_NODES + MAX_EXTERNAL_NODES + 1, 254)  # for nodes that change their address
SPARE_POD_SUBNETS = range(MAX_NODES + 1, 255)  # for nodes that register again
CONTROL_ADDRESS = "172.30.0.1"  # the API and the first antrea-controller; further replicas count up
MAX_CONTROLLERS = 5
API_PORT = 6443
CONTROLLER_PORT = 10349
UNDERLAY_MTU = 1600  # pods have 1450, Geneve adds at most 100 with IPv6 outside


def controller_addresses(count: int) -> tuple[str, ...]:
    """Return the addresses of the antrea-controller replicas in a lab with nodes."""
    return tuple(f"172.30.0.{number}" for number in range(1, count + 1))


def _of_family(family: str, ipv4: str, ipv6: str) -> tuple[str, ...]:
    return {"ipv4": (ipv4,), "ipv6": (ipv6,)}.get(family, (ipv4, ipv6))


def _underlay_prefix(cluster: int) -> str:
    return "172.31" if cluster == 1 else f"172.{20 + cluster}"


def underlay_cidr(cluster: int) -> str:
    """Return the IPv4 range of a cluster's nodes."""
    return f"{_underlay_prefix(cluster)}.0.0/16"


def link_address(cluster: int) -> str:
    """Return the address of a cluster's router and API on the link between the clusters."""
    return f"172.29.0.{cluster}"


def cluster_cidrs(family: str, cluster: int = 1) -> tuple[str, ...]:
    """Return the CIDRs from which the nodes' Pod CIDRs are allocated."""
    return _of_family(family, f"10.{9 + cluster}.0.0/16", f"fd00:10:{9 + cluster}::/48")


def pod_cidrs(number: int, family: str, cluster: int = 1) -> tuple[str, ...]:
    return _of_family(family, f"10.{9 + cluster}.{number}.0/24", f"fd00:10:{9 + cluster}:{number:x}::/64")


def service_cidrs(family: str, cluster: int = 1) -> tuple[str, ...]:
    return _of_family(family, f"10.{95 + cluster}.0.0/16", f"fd00:{95 + cluster}::/108")


OUTSIDE = {4: "172.31.0.254", 6: "fd00:31::fe"}  # by IP version


def outside_address(version: int, cluster: int = 1) -> str:
    """Return the address of a cluster's external host."""
    return f"{_underlay_prefix(cluster)}.0.254" if version == 4 else OUTSIDE[6]


def routers(subnet: int, family: str, subnets: int = 2, cluster: int = 1) -> tuple[str, ...]:
    """Return the external host's addresses in a subnet, with prefix length. It routes between subnets."""
    ipv4 = f"{_underlay_prefix(cluster)}.{subnet}.254/{16 if subnets == 1 else 24}"
    return _of_family(family, ipv4, f"fd00:31:0:{subnet}::fe/64")


@dataclass(frozen=True, slots=True)
class NodeAddresses:
    index: int
    management: str  # without prefix length
    underlay: tuple[str, ...]  # one or two, without prefix length
    underlay_prefixed: tuple[str, ...]
    pod_cidrs: tuple[str, ...]
    subnet: int = 0  # of the underlay

    def with_host(self, number: int) -> NodeAddresses:
        """Return a copy with this host number in each underlay subnet. Raises ValueError."""
        subnets = [ip_interface(each).network for each in self.underlay_prefixed]
        if not all(0 < number < subnet.num_addresses - 1 for subnet in subnets):
            raise ValueError(f"the underlay has no host number {number}")
        return replace(
            self,
            underlay=tuple(str(subnet[number]) for subnet in subnets),
            underlay_prefixed=tuple(f"{subnet[number]}/{subnet.prefixlen}" for subnet in subnets),
        )


def node_addresses(index: int, family: str, subnets: int = 1, cluster: int = 1) -> NodeAddresses:
    """Return the addresses of node ``index`` (1…200).

    ``family`` is ipv4, ipv6 or dual. The underlay has one or two ``subnets``.
    """
    if not 1 <= index <= MAX_NODES:
        raise ValueError(f"node index {index} is out of 1…{MAX_NODES}")
    v4 = family in ("ipv4", "dual")
    v6 = family in ("ipv6", "dual")
    subnet = (index + 1) % subnets
    ipv4, ipv6 = (
        f"{_underlay_prefix(cluster)}.{subnet}.{index}",
        f"fd00:31:0:{subnet}::{index:x}" if subnet else f"fd00:31::{index:x}",
    )
    underlay = ([ipv4] if v4 else []) + ([ipv6] if v6 else [])
    prefixed = ([f"{ipv4}/{16 if subnets == 1 else 24}"] if v4 else []) + ([f"{ipv6}/64"] if v6 else [])
    cidrs = pod_cidrs(index, family, cluster)
    return NodeAddresses(index, f"172.30.1.{index}", tuple(underlay), tuple(prefixed), cidrs, subnet)

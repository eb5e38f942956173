"""Configure antrea-gw0 and its sysctls. Its addresses are the first of each of the Node's Pod CIDRs, or the
Node's own addresses if another CNI plugin assigns Pod IPs.
"""

from __future__ import annotations

import hashlib
import ipaddress
import socket
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

from pyroute2 import IPRoute

from agent.host import ipv6, netlink_framing
from agent.host.dump import read_addresses
from agent.host.offload import Offloads
from agent.net.model import IPAddress, IPNetwork

Interface = ipaddress.IPv4Interface | ipaddress.IPv6Interface

# Retry neighbor resolution quickly, still for 3 s in total. Requests are lost while br-int has no flows after
# an ovs-vswitchd restart, and packets from other Nodes wait for the reply.
_NEIGHBOR_SYSCTLS = {"retrans_time_ms": "100", "mcast_solicit": "30"}
FAMILY = netlink_framing.FAMILY


class LinkNotFound(LookupError):
    """A network device is missing, for example while Open vSwitch restarts."""


def with_prefix(ips: Collection[IPAddress], pod_cidrs: Collection[IPNetwork]) -> tuple[Interface, ...]:
    """Give each IP the prefix length of its Pod CIDR, as upstream does; other IPs get /32 or /128."""
    addresses = []
    for ip in ips:
        cidr = next((cidr for cidr in pod_cidrs if ip in cidr), None)
        length = cidr.prefixlen if cidr else ip.max_prefixlen
        addresses.append(ipaddress.ip_interface(f"{ip}/{length}"))
    return tuple(addresses)


def mac_until_reboot() -> str:
    """Return a local MAC that is unique to the calling thread's network namespace and to this boot.

    With it, a gateway that was deleted while the agent was down still matches the Pods' neighbor caches.
    """
    boot = Path("/proc/sys/kernel/random/boot_id").read_text()
    namespace = Path("/proc/thread-self/ns/net").stat().st_ino
    return (b"\x02" + hashlib.sha256(f"{boot}{namespace}".encode()).digest()[:5]).hex(":")


def configure_gateway(
    ipr: IPRoute, name: str, addresses: Sequence[Interface], mtu: int, offloads: Offloads = Offloads.NONE
) -> int:
    """Reconcile the gateway's MTU, state and addresses, and return its interface index.

    Link-local addresses are left alone, and ``offloads`` applies only to the userspace datapath. Raises
    OSError or LookupError if the device does not exist.
    """
    index = link_index(ipr, name)
    (link,) = ipr.get_links(index)
    if link.get("mtu") != mtu:
        ipr.link("set", index=index, mtu=mtu)
    if link.get(("linkinfo", "kind")) == "tun":  # the userspace datapath
        # OVS 3.5 turns checksum offload on each time it starts. Without segmentation offload, the host's TCP
        # packets are then lost in tunnels.
        offloads.apply(name)
    if not link["flags"] & 1:
        ipr.link("set", index=index, state="up")
    wanted = set(addresses)
    for each in read_addresses(index):
        present = ipaddress.ip_interface((each.ip, each.prefix_length))
        if present in wanted:
            wanted.discard(present)
        elif not present.ip.is_link_local:
            ipr.addr("del", index=index, address=str(present.ip), prefixlen=present.network.prefixlen)
    if any(address.version == 6 for address in wanted):
        ipv6.switch_on(name)
    for address in addresses:
        if address in wanted:
            ipr.addr(
                "add",
                index=index,
                address=str(address.ip),
                prefixlen=address.network.prefixlen,
                **_options(address),
            )
    return index


def _options(address: Interface) -> dict[str, object]:
    if address.version == 6:
        return {"flags": 0x02}  # nodad: the address is ours by construction and must answer at once
    return {"broadcast": str(address.network.broadcast_address)}


def link_index(ipr: IPRoute, name: str) -> int:
    """Return the index of a device in the calling thread's network namespace. Raises LinkNotFound."""
    try:
        return socket.if_nametoindex(name)  # much faster than asking ``ipr``
    except OSError:
        raise LinkNotFound(f"There is no network device {name}.") from None


def settings_of(gateway: str, versions: Collection[int]) -> dict[str, str]:
    """Return the forwarding and neighbor resolution sysctls for these IP versions, by path in /proc/sys."""
    wanted = {}
    if 4 in versions:
        wanted["net/ipv4/ip_forward"] = "1"
        # Requests carry the gateway's own address always, else ARPSpoofGuard drops them.
        wanted[f"net/ipv4/conf/{gateway}/arp_announce"] = "1"
    if 6 in versions:
        wanted["net/ipv6/conf/all/forwarding"] = "1"
    for version in sorted(versions):
        family = "ipv4" if version == 4 else "ipv6"
        wanted |= {f"net/{family}/neigh/{gateway}/{key}": value for key, value in _NEIGHBOR_SYSCTLS.items()}
    return wanted


def loosen_rp_filter(device: str) -> dict[str, str]:
    """Make a device's reverse path filter loose if it is strict, and return the sysctls to watch. Blocks.

    The kernel uses the larger of the device's value and that of ``all``. A filter that is off stays off.
    """
    own = f"net/ipv4/conf/{device}/rp_filter"
    values = {key: Path("/proc/sys", key).read_text().strip() for key in (own, "net/ipv4/conf/all/rp_filter")}
    if max(values.values()) == "1" and not write_settings({own: "2"}):
        values[own] = "2"
    return values


def write_settings(wanted: Mapping[str, str]) -> dict[str, str]:
    """Write the sysctls that differ. Returns an error message for each failure, for example in a container
    with a read-only /proc/sys. Blocks.
    """
    problems = {}
    for key, value in wanted.items():
        path = Path("/proc/sys") / key
        try:
            if path.read_text().strip() != value:
                path.write_text(value)
        except OSError as error:
            problems[key] = f"sysctl {key.replace('/', '.')} cannot be set to {value}: {error.strerror}"
    return problems

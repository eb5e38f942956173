"""Prepare physical interfaces as uplinks of the secondary bridge.

An interface without addresses becomes a port. One with addresses stays with the kernel, so that the Node is
reachable without OVS (invariant 13). nftables then relays the Pods' frames through a veth pair:

    wire ◀─▶ eth0 ◀─ nftables ─▶ antrea-rN ◀─ veth ─▶ antrea-uN ◀─▶ bridge
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from typing import NamedTuple

from pyroute2 import IPRoute

from agent.host import veth
from agent.host.gateway import link_index
from agent.host.hostrules import HOST_ENDS
from agent.host.nft_drops import DISCARD_COPY, drop
from agent.host.offload import disable_checksum_offload
from apis.antrea.drops import DropReason

_IFF_UP, _IFF_PROMISC = 0x1, 0x100
_RELAY_PORT = re.compile(r"antrea-u([0-9a-f]+)")


class UplinkError(Exception):
    """An interface cannot be an uplink."""


class Uplink(NamedTuple):
    name: str
    ifindex: int
    mac: str
    port: str  # on the bridge
    relay: str = ""  # the other end of ``port``, if the interface stays with the kernel


def prepare(ipr: IPRoute, name: str, userspace: bool) -> Uplink:
    """Bring an interface up, and create its relay if it needs one. Raises UplinkError."""
    if not (found := ipr.link_lookup(ifname=name)):
        raise UplinkError(f"interface {name} does not exist")
    index = found[0]
    (link,) = ipr.get_links(index)
    if link.get("master") and (master := ipr.get_links(link.get("master"))[0].get("ifname")) != "ovs-system":
        raise UplinkError(f"interface {name} is a member of {master}")
    if not link["flags"] & _IFF_UP:
        ipr.link("set", index=index, state="up")
    port, relay = f"antrea-u{index:x}", f"antrea-r{index:x}"
    # An existing relay stays, so that the Node can renew an expired DHCP lease.
    if not ipr.link_lookup(ifname=port):
        if not _used_by_host(ipr, index):
            return Uplink(name, index, link.get("address"), name)
        ipr.link("add", ifname=port, kind="veth", peer=relay)
    for end in (port, relay):
        veth.keep_kernel_out(end)
        ipr.link("set", index=link_index(ipr, end), mtu=link.get("mtu"), group=HOST_ENDS, state="up")
    if userspace:
        disable_checksum_offload(relay)
    if not link["flags"] & _IFF_PROMISC:
        ipr.link("set", index=link_index(ipr, port), ifalias=name)  # records that this must be undone
        ipr.link("set", index=index, flags=_IFF_PROMISC, change=_IFF_PROMISC)
    return Uplink(name, index, link.get("address"), port, relay)


def _used_by_host(ipr: IPRoute, index: int) -> bool:
    """Return whether the interface, or a VLAN or macvlan device on it, has a global address."""
    addressed = {address["index"] for address in ipr.get_addr() if address["scope"] == 0}
    if index in addressed:
        return True
    links = (ipr.get_links(each)[0] for each in addressed)
    return any(link.get("link") == index and link.get("link_netnsid") is None for link in links)


def release(ipr: IPRoute, port: str) -> None:
    """Undo ``prepare`` for a port that is no longer an uplink."""
    if (match := _RELAY_PORT.fullmatch(port)) and (found := ipr.link_lookup(ifname=port)):
        index = int(match[1], 16)
        if ipr.get_links(found[0])[0].get("ifalias") and ipr.link_lookup(index=index):
            ipr.link("set", index=index, flags=0, change=_IFF_PROMISC)
        veth.delete(ipr, port)


def chains(uplinks: Iterable[Uplink], pod_macs: Collection[str], userspace: bool) -> str:
    """Return the nftables chains for the uplinks."""
    text = ""
    for uplink in uplinks:
        if userspace:  # OVS reads copies; the host must not route the originals
            text += _chain(f"port-{uplink.ifindex}", uplink.port, DISCARD_COPY)
        if uplink.relay and pod_macs:
            text += _chain(
                f"from-wire-{uplink.ifindex}",
                uplink.name,
                # Only a copy: a Pod can request the MAC that a pool Pod or macvlan has in another VLAN.
                f'meta pkttype other ether daddr {{ {", ".join(sorted(pod_macs))} }} dup to "{uplink.relay}"',
                f'meta pkttype {{ broadcast, multicast }} dup to "{uplink.relay}"',
            )
            to_wire = f'ether saddr != {uplink.mac} fwd to "{uplink.name}"'
            text += _chain(
                f"to-wire-{uplink.ifindex}", uplink.relay, to_wire, drop(DropReason.SPOOFED_SOURCE)
            )
    return text


def _chain(name: str, device: str, *rules: str) -> str:
    hook = f'type filter hook ingress device "{device}" priority -10; policy accept;'
    return f"  chain {name} {{\n" + "".join(f"    {line}\n" for line in (hook, *rules)) + "  }\n"

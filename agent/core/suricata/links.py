"""Two veth pairs between the bridge and Suricata.

Unlike an internal port, a veth without offloads has the kernel cut large segments and fill in checksums
before Suricata copies them, so pods keep their offloads. It also outlives vswitchd.
"""

from __future__ import annotations

import functools

from pyroute2 import IPRoute

from agent.core.suricata import INLET, OUTLET, RETURN, RETURN_OFPORT, TARGET, TARGET_OFPORT
from agent.datapath.ovs import commands
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.ports import TYPE
from agent.datapath.ports import close_port
from agent.host import veth
from agent.host.gateway import link_index
from agent.host.hostrules import HOST_ENDS
from agent.host.netlink import Netlink
from agent.host.offload import disable_checksum_offload

VLAN_HEADER = 4

Pairs = tuple[tuple[str, str, int], ...]  # (bridge end, Suricata end, ofport)
INLINE: Pairs = ((TARGET, INLET, TARGET_OFPORT), (RETURN, OUTLET, RETURN_OFPORT))


async def ensure(bridge: OVSBridge, host: Netlink, mtu: int, pairs: Pairs = INLINE) -> None:
    """Create the veth pairs and OVS ports. ``mtu`` is the Pod MTU. Raises OSError and DatabaseError."""
    for port, peer, number in pairs:
        if _is_internal(bridge, port):
            await close_port(bridge, port)
        if await host.run(functools.partial(_pair, port, peer, mtu + VLAN_HEADER)):
            await close_port(bridge, port)
        columns = {"type": "", "ofport_request": [number]}
        ids = {TYPE: "traffic-control"}
        await bridge.database.transact(commands.ensure_port(bridge.name, port, columns, ids))
        await bridge.wait_ofport(port, timeout=30)


async def intact(bridge: OVSBridge, host: Netlink, pairs: Pairs = INLINE) -> bool:
    """Return whether Suricata's OVS ports still exist and their veth pairs are up. Raises OSError."""
    ports = [port for port, _, _ in pairs]
    return all(map(bridge.port, ports)) and await host.run(functools.partial(_have_carrier, ports))


async def remove(bridge: OVSBridge, host: Netlink, pairs: Pairs = INLINE) -> None:
    for port, _, _ in pairs:
        if bridge.port(port) is not None:
            if not _is_internal(bridge, port):
                await host.run(functools.partial(veth.delete, host_name=port))
            await bridge.delete_port(port)


def _is_internal(bridge: OVSBridge, name: str) -> bool:
    """Return whether the port is upstream's, whose device only OVS can delete."""
    port = bridge.port(name)
    return port is not None and port.type == "internal"


def _have_carrier(ports: list[str], ipr: IPRoute) -> bool:
    """Return whether all these veths have a carrier, which means that both ends are up."""
    return all(
        ipr.link_lookup(ifname=name) and ipr.link("get", ifname=name)[0].get("carrier") for name in ports
    )


def _pair(port: str, peer: str, mtu: int, ipr: IPRoute) -> bool:
    """Ensure that a veth pair exists and is configured. Return whether it was created."""
    missing = not ipr.link_lookup(ifname=peer)
    if missing:
        ipr.link("add", ifname=port, kind="veth", peer=peer)
    for name in (port, peer):
        veth.keep_kernel_out(name)
        disable_checksum_offload(name)
        ipr.link("set", index=link_index(ipr, name), mtu=mtu, group=HOST_ENDS, state="up")
    return missing

"""The underlay bridge's uplink with ``ovsAcceleration: afxdp``: a veth pair, because a tap has no AF_XDP.

    antrea-underlay ◀─▶ antrea-xdp ═ antrea-xdp-k ◀─▶ the kernel's routes ◀─▶ eth0

The Node's interface stays with the kernel. The port is created as an ordinary one, which also works, and
``features/afxdp`` owns its type.
"""

from __future__ import annotations

from functools import partial

from pyroute2 import IPRoute

from agent.datapath.ovs import commands
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.ports import AF_XDP, UPLINK_OFPORT
from agent.datapath.ports import close_port
from agent.host import links, veth
from agent.host.hostrules import UNDERLAY_UPLINK
from agent.host.netlink import Netlink
from agent.host.offload import Offloads

PORT, KERNEL_END = "antrea-xdp", UNDERLAY_UPLINK


async def ensure_uplink(bridge: OVSBridge, netlink: Netlink, mac: str, mtu: int) -> None:
    """Ensure the veth pair and its port. ``mac`` is the kernel end's. Raises DatabaseError, OSError."""
    # An XDP program limits the MTU, so another MTU needs a new pair.
    if not await netlink.run(partial(_is_intact, mac, mtu)):
        await remove_uplink(bridge, netlink)
        await netlink.run(
            lambda ipr: ipr.link(
                "add",
                ifname=PORT,
                kind="veth",
                mtu=mtu,
                peer={"ifname": KERNEL_END, "address": mac, "mtu": mtu},
            )
        )
    await netlink.call(_configure)
    port = bridge.port(PORT)
    if port is None or port.type not in ("", AF_XDP) or port.ofport_request != UPLINK_OFPORT:
        columns = {"type": "", "options": {}, "ofport_request": [UPLINK_OFPORT]}
        await bridge.database.transact(commands.ensure_port(bridge.name, PORT, columns, {}))
    await bridge.wait_ofport(PORT)


def _is_intact(mac: str, mtu: int, ipr: IPRoute) -> bool:
    ends = [ipr.get_links(index)[0] for name in (KERNEL_END, PORT) for index in ipr.link_lookup(ifname=name)]
    return [end.get("mtu") for end in ends] == [mtu, mtu] and ends[0].get("address") == mac


def _configure() -> None:
    veth.reserve_for_ovs(None, PORT)
    Offloads.NONE.apply(KERNEL_END)


async def remove_uplink(bridge: OVSBridge, netlink: Netlink) -> None:
    """Remove the port and the veth pair, if they exist. Raises DatabaseError, OSError."""
    await close_port(bridge, PORT)
    await netlink.call(delete_pair)


def delete_pair() -> None:
    """Delete the veth pair in the calling thread's network namespace. Raises NetlinkError."""
    if links.is_veth(PORT):
        links.delete(PORT)

"""Maintain one OVS tunnel port per peer Node. ovs-monitor-ipsec configures strongSwan from their options.

Packets still leave through the flow-based tunnel port, but a peer's packets arrive at that peer's port.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from agent.datapath.ovs import commands
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.ports import TYPE, UNFLOODED, Port
from agent.features.encryption.ipsec.xfrm import request_id
from agent.net.model import IPAddress
from runtime.pace import paced

IPSEC_TUNNEL = "ipsec-tunnel"
NODE_NAME = "node-name"


class DesiredPort(NamedTuple):
    name: str
    node: str
    options: Mapping[str, str]


def port_name(node: str) -> str:
    """Return a peer's port name: the end of its Node name plus a hash of the whole name (Antrea v2.7)."""
    digest = hashlib.sha1(f"node/{node}".encode(), usedforsecurity=False).hexdigest()
    return f"{node[-8:].lstrip('-.')}-{digest[:6]}"


def port_names(nodes: Iterable[str]) -> dict[str, str]:
    """Return a unique port name for each Node, rehashing on collisions. The hash is short: 5,000 names with
    the same suffix have a 50% chance of a collision.
    """
    taken: dict[str, str] = {}
    for node in sorted(nodes):
        hashed = node
        while (name := port_name(hashed)) in taken:
            hashed = f"-{hashed}"
        taken[name] = node
    return {node: name for name, node in taken.items()}


def options(own: str, peer: str, address: IPAddress, psk: str, *, udp: bool) -> dict[str, str]:
    """Return the OVSDB options of a peer's port. An empty ``psk`` selects certificates. Options prefixed with
    ipsec_ are passed to ipsec.conf.
    """
    found = {
        "remote_ip": str(address),
        "ipsec_reqid": str(request_id(address)),
        "ipsec_dpdaction": "clear",
        "ipsec_dpddelay": "10s",
        "ipsec_mobike": "no",
        "ipsec_replay_window": "1024",  # several CPUs send with the same SA, which reorders packets
    }
    if udp:
        found["ipsec_forceencaps"] = "yes"
    if psk:
        return found | {"psk": psk}
    # With @ a name is a DNS name, also where it looks like an address.
    return found | {"remote_name": peer, "ipsec_leftid": f"@{own}", "ipsec_rightid": f"@{peer}"}


async def present(bridge: OVSBridge) -> dict[str, Port]:
    """Return the IPsec tunnel ports by name. Concurrent OVSDB changes may be missed."""
    return {port.name: port async for port in paced(bridge.ports()) if port.antrea_type == IPSEC_TUNNEL}


async def reconcile(bridge: OVSBridge, kind: str, wanted: Iterable[DesiredPort]) -> dict[str, Port]:
    """Reconcile the IPsec ports in at most one transaction, and return them. Raises DatabaseError."""
    found = await present(bridge)
    others, changes = dict(found), []
    async for name, node, settings in paced(wanted):
        port = others.pop(name, None)
        if port is None or (port.type, port.options) != (kind, settings):
            columns, ids = {"type": kind, "options": dict(settings)}, {TYPE: IPSEC_TUNNEL, NODE_NAME: node}
            changes.append(commands.ensure_port(bridge.name, name, columns, ids, UNFLOODED))
    changes += [commands.delete_port(bridge.name, name) for name in others]
    if not changes:
        return found
    await bridge.database.transact(bridge.pin_ofports(), *changes)
    return await present(bridge)

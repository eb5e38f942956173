"""One tunnel port for each other node, from whose options ovs-monitor-ipsec configures strongSwan.

Packets leave by the flow-based tunnel port as always; those of a node arrive at its own port.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from agent.ipsec.xfrm import request_id
from agent.model import IPAddress
from agent.ovs import commands
from agent.ovs.bridge import OVSBridge
from agent.ovs.ports import TYPE, Port
from apiserver.pace import paced

IPSEC_TUNNEL = "ipsec-tunnel"
NODE_NAME = "node-name"
# Pods' ARP and neighbour discovery are flooded within VLAN 0, so not to these ports. Unlike OpenFlow's
# no-flood that holds from a port's first moment, and after a restart of vswitchd. No packet gets the tag.
UNFLOODED = {"tag": [4094]}


class Wanted(NamedTuple):
    name: str
    node: str
    options: Mapping[str, str]


def port_name(node: str) -> str:
    """The end of the node's name, for the reader, and a hash of all of it (Antrea v2.7)."""
    digest = hashlib.sha1(f"node/{node}".encode(), usedforsecurity=False).hexdigest()
    return f"{node[-8:].lstrip('-.')}-{digest[:6]}"


def port_names(nodes: Iterable[str]) -> dict[str, str]:
    """By node, all different. The hash is short: among 5,000 names with one ending, two share it in every
    second cluster."""
    taken: dict[str, str] = {}
    for node in sorted(nodes):
        hashed = node
        while (name := port_name(hashed)) in taken:
            hashed = f"-{hashed}"
        taken[name] = node
    return {node: name for name, node in taken.items()}


def options(own: str, peer: str, address: IPAddress, psk: str, *, udp: bool) -> dict[str, str]:
    """Without ``psk`` nodes show certificates. What begins with ipsec_ is passed on to ipsec.conf."""
    found = {
        "remote_ip": str(address),
        "ipsec_reqid": str(request_id(address)),
        "ipsec_dpdaction": "clear",
        "ipsec_dpddelay": "10s",
        "ipsec_mobike": "no",
        "ipsec_replay_window": "1024",  # several processors send under one key, and overtake one another
    }
    if udp:
        found["ipsec_forceencaps"] = "yes"
    if psk:
        return found | {"psk": psk}
    # With @ a name is a DNS name, also where it looks like an address.
    return found | {"remote_name": peer, "ipsec_leftid": f"@{own}", "ipsec_rightid": f"@{peer}"}


async def present(bridge: OVSBridge) -> dict[str, Port]:
    """What changes in OVSDB meanwhile may be missing."""
    return {port.name: port async for port in paced(bridge.ports()) if port.antrea_type == IPSEC_TUNNEL}


async def reconcile(bridge: OVSBridge, kind: str, wanted: Iterable[Wanted]) -> dict[str, Port]:
    """There are these ports and no others: in one transaction, or in none where nothing differs. Returns
    those that are present then. Raises DatabaseError."""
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
    await bridge.database.transact(*changes)
    return await present(bridge)

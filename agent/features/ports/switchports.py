"""Clear the OpenFlow port settings that discard packets, such as those of ``ovs-ofctl mod-port no-forward``.

OVSDB does not show them. ``mod-port down`` is not among them, because it sets the device down.
"""

from __future__ import annotations

from agent.datapath.openflow.codec import descriptions, messages
from agent.datapath.openflow.codec.events import Event, PortStatus
from agent.datapath.openflow.connection import Connection
from agent.datapath.openflow.reconnect import keep_connected
from agent.datapath.ovs.bridge import OVSBridge
from runtime import log
from runtime.pace import paced

logger = log.get(__name__)

_NO_RECEIVE, _NO_FORWARD, _NO_PACKET_IN = 1 << 2, 1 << 5, 1 << 6
_DISCARDING = _NO_RECEIVE | _NO_FORWARD | _NO_PACKET_IN


async def keep_ports_enabled(bridge: OVSBridge) -> None:
    """Enable the agent's ports whenever another process disables them. Runs until cancelled."""
    await keep_connected(bridge.management_socket, lambda connection: _follow(bridge, connection))


async def _follow(bridge: OVSBridge, connection: Connection) -> None:
    def enable(port: descriptions.Port) -> None:
        if port.config & _DISCARDING and (row := bridge.port(port.name)) and row.antrea_type:
            logger.warning("Another process has disabled the port %s: enabling it", port.name)
            connection.send(messages.port_mod(connection.next_xid(), port.number, port.mac, 0, _DISCARDING))

    def on_status(event: Event) -> None:
        assert isinstance(event, PortStatus)
        enable(event.port)

    connection.on(PortStatus, on_status)
    xid = connection.next_xid()
    async for part in paced(await connection.collect(xid, messages.port_desc_request(xid))):
        for port in descriptions.ports(part):
            enable(port)

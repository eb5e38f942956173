"""Learn from OVS that another OpenFlow client has changed a bridge's flows, groups or meters.

A flow monitor reports flow changes, and request forwarding reports group and meter changes. OVS reduces a
bundle of the monitoring connection to one abbreviated update, and does not forward that connection's
requests. If updates queue up, OVS pauses the monitor and reports that instead.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from agent.datapath.openflow.codec import descriptions
from agent.datapath.openflow.codec import messages as m
from agent.datapath.openflow.codec.errors import CodecError
from agent.datapath.openflow.codec.events import Event, MultipartReply, RequestForward
from agent.datapath.openflow.connection import Connection, SwitchError
from runtime import log

logger = log.get(__name__)

TABLES = range(254)  # OVS reserves table 254


class ChangeMonitor:
    """Sets ``changed`` when the bridge may have changed. Clear it before you dump the bridge."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self.changed = asyncio.Event()
        self.sees_flows = False  # if false, the owner must poll
        connection.on(MultipartReply, self._on_flow_updates)
        connection.on(RequestForward, lambda _: self.changed.set())

    async def start(self, tables: Iterable[int] = (m.ALL_TABLES,)) -> None:
        """Subscribe to changes of groups, meters and the flows in ``tables``. Raises ConnectionLost."""
        connection = self._connection
        connection.send(m.forward_requests(connection.next_xid()))
        xid = connection.next_xid()
        try:
            await connection.collect(xid, m.table_monitors_request(xid, tables))
        except SwitchError as error:  # before version 3.0, OVS has flow monitors only in OpenFlow 1.0
            logger.info("%s has no flow monitors (%s), so its flows are polled", connection.path, error)
        else:
            self.sees_flows = True

    def _on_flow_updates(self, event: Event) -> None:
        assert isinstance(event, MultipartReply)
        if event.kind != m.Multipart.FLOW_MONITOR or self.changed.is_set():
            return
        try:
            if any(update.event != "abbreviated" for update in descriptions.flow_updates(event.body)):
                self.changed.set()
        except CodecError:
            self.changed.set()

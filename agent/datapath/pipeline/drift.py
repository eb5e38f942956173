"""Detect flows changed outside the agent by comparing OVS's table statistics with the installed flow count.

``ovs-ofctl del-flows`` sends no notification. Missing flows stop forwarding or let denied traffic through, so
the counts are compared every two seconds.
"""

from __future__ import annotations

from collections.abc import Mapping

from agent.datapath.openflow.codec import descriptions
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.codec.messages import Multipart
from agent.datapath.openflow.connection import Connection
from agent.datapath.pipeline.building import MISS
from agent.datapath.pipeline.tables import Layout


async def surplus(connection: Connection, layout: Layout, installed: Mapping[bytes, Flow]) -> int:
    """Return the switch's flow count minus that of ``installed``, ignoring learned flows."""
    learned = layout.learned
    sizes = {
        table: size
        for part in await connection.multipart(Multipart.TABLE)
        for table, size in descriptions.table_sizes(part)
        if table not in learned
    }
    own = sum(Flow.of(table, MISS, b"", b"", 0).key in installed for table in learned)
    return sum(sizes.values()) - (len(installed) - own)

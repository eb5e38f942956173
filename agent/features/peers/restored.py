"""Pause restored Service connections until the flows to other Nodes are installed.

Without those flows, a request for a remote endpoint goes to the gateway, and the host routes it back after
DNAT. That creates a second conntrack entry, which then matches the replies and does not reverse the DNAT.
"""

from __future__ import annotations

import asyncio

from agent.datapath.openflow.codec import match as m
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH
from agent.datapath.pipeline.client import FlowProgrammer
from agent.datapath.pipeline.cookies import Category
from apis.antrea.drops import DropReason

_OWNER = "restored-service-connections"


def pause(programmer: FlowProgrammer) -> None:
    requests = (m.ct_state("-rpl+trk"), r.SERVICE_MARK.match(1), r.PKT_DESTINATION.match(r.TO_GATEWAY))
    drop = programmer.builder(Category.DEFAULT).drop(
        DropReason.UNKNOWN_NODE, t.L2_FORWARDING_CALC, HIGH, *requests
    )
    programmer.set_flows(_OWNER, [drop])


async def resume(programmer: FlowProgrammer, nodes_synced: asyncio.Event) -> None:
    if programmer.flows(_OWNER):
        await nodes_synced.wait()
        programmer.remove_owner(_OWNER)
        await programmer.commit()

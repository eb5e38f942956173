"""Drop packets for a Pod CIDR that its Node has just lost.

Its Pods can still be running, and the routers can still know the way to them. Packets would get there with
source NAT, like any external traffic, and so pass the policy rules that select their sender.
"""

from __future__ import annotations

from collections.abc import Collection

from agent.datapath.openflow.codec import match as m
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import LOW
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.results import ProgrammerError
from agent.net.model import IPNetwork
from apis.antrea.drops import DropReason
from runtime.workqueue import WorkQueue

HOLD = 30.0  # seconds
_PRIORITY = LOW + 1  # above Egress, and below the routes to a Node that has the addresses now


class ReleasedPodCIDRs:
    def __init__(self, programmer: FlowProgrammer) -> None:
        self._programmer = programmer
        self._build = programmer.builder(Category.POD_CONNECTIVITY)
        self.expiry = WorkQueue(self._expire, name="released-pod-cidrs", expected=(ProgrammerError,))

    def hold(self, cidrs: Collection[IPNetwork]) -> None:
        """Declare the flows. They are committed together with the removal of the Node's own."""
        for cidr in cidrs:
            flow = self._build.drop(DropReason.UNKNOWN_NODE, t.L3_FORWARDING, _PRIORITY, m.nw_dst(cidr))
            self._programmer.set_flows(f"released/{cidr}", [flow])
            self.expiry.discard(cidr)
            self.expiry.add_after(cidr, HOLD)

    async def _expire(self, cidr: IPNetwork) -> None:
        self._programmer.remove_owner(f"released/{cidr}")
        await self._programmer.commit()

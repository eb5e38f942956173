"""Deny new connections of existing Pods while their policies or holds are unknown.

An agent can find Pods on a switch without flows, and have neither a complete state on disk nor a controller:
after upstream Antrea's agent, or with a damaged state. Established connections and kubelet's probes still
pass. Pods that start later are not affected (see ``agent.core.cni.offline``).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable

from agent.datapath.openflow.codec import match as m
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline.client import FlowProgrammer
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.policy_tables import TABLES
from agent.net.model import Direction, PodInterface
from apis.antrea.drops import DropReason
from runtime import log

logger = log.get(__name__)


def isolate(programmer: FlowProgrammer, pods: Iterable[PodInterface], unknown: str = "policies") -> None:
    """Declare flows above all policy rules that drop the new connections from and to these Pods."""
    if not (ports := [pod.ofport for pod in pods if pod.ofport > 0]):
        return
    matches = {
        Direction.EGRESS: [m.in_port(port) for port in ports],
        Direction.INGRESS: [r.TARGET_PORT.match(port) for port in ports],
    }
    if programmer.node.proxy_all:  # policies can also be applied to Services
        matches[Direction.INGRESS] += [r.TO_NODE_PORT.match(1), r.TO_EXTERNAL.match(1)]
    drop, new = programmer.builder(Category.NETWORK_POLICY).drop, m.ct_state("+new+trk")
    programmer.set_flows(
        f"unknown-{unknown}",
        [
            drop(DropReason.POLICIES_UNKNOWN, *TABLES[direction].entry(programmer.layout), new, match)
            for direction in Direction
            for match in matches[direction]
        ],
    )
    logger.warning(
        "Denying new connections of %d Pods until a controller has sent their %s", len(ports), unknown
    )


async def release(
    programmer: FlowProgrammer, wait_realized: Callable[[], Awaitable[None]], unknown: str = "policies"
) -> None:
    """Remove the flows, if there are any, once the policies are realized. Raises ProgrammerError."""
    if programmer.flows(f"unknown-{unknown}"):
        await wait_realized()
        programmer.remove_owner(f"unknown-{unknown}")
        await programmer.commit()
        logger.info("The %s are realized, so Pods are no longer isolated", unknown)

"""Publish the summaries of all Nodes for the agents' streams, so that agents need not watch Nodes.

The summaries are one stored object whose span is all Nodes, so external nodes do not receive it. Whenever the
controller cannot keep the object current, it deletes it, and the agents watch Nodes themselves.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from apis import envelope
from apis.controlplane.nodes import (
    DIGEST_PARAMETER,
    KIND,
    MAX_BYTES,
    PATCH_KIND,
    NodeSummaries,
    NodeSummariesPatch,
    compute_digest,
)
from apis.kubernetes.nodes import Node
from apis.record import Change, Media
from apiserver.resources import ResourceInfo
from apiserver.stores import Stores
from client.resources import NODES
from controller.core.api.resources import CONTROL_PLANE
from controller.core.informers.tables import Table
from runtime import log
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

# Only the agents' stream carries this kind. It has no path, and is in neither discovery nor OpenAPI.
NODE_SUMMARIES = ResourceInfo(CONTROL_PLANE, "v1beta2", "nodesummaries", KIND, store="nodesummaries")

# Every change goes to every agent. These limits keep a Node that changes constantly from delaying policies.
MAX_NODE_BYTES = 64 << 10
PAUSE_PER_NODE = 0.0004  # seconds between two updates, for each Node of the cluster


class NodePublisher:
    """Keeps the stored summaries equal to the Nodes in ``table``."""

    def __init__(self, stores: Stores) -> None:
        self.table = Table(NODES, "Node", Node, Node.summary)
        self._stores = stores
        self._record: NodeSummaries | None = None
        self._published: dict[str, bytes] = {}
        self._unchanged = b""  # an empty patch with the current digest
        self._problem = ""
        self._loop = ReconcileLoop("node-summaries", self._reconcile, resync=2)  # to notice a failed watch
        self.table.input.on_change(self._loop.trigger)

    async def run(self) -> None:
        await self._loop.run()

    def confirmation(self, node: str, query: Mapping[str, str]) -> bytes | None:
        """Return the protobuf frame that replaces all summaries for an agent that has them, or None."""
        record = self._record
        if record is None or node not in record.span or query.get(DIGEST_PARAMETER) != record.digest:
            return None
        return self._unchanged

    async def _reconcile(self) -> None:
        if not self.table.listed:
            return
        nodes = {name: summary for (_, name), summary in self.table.heard.items()}
        problem = "the watch of Nodes is failing" if self.table.failing else _size_problem(nodes)
        if problem and problem != self._problem:
            logger.warning("Agents have to watch Nodes themselves, because %s", problem)
        elif self._problem and not problem:
            logger.info("Agents receive Nodes from this controller again")
        self._problem = problem
        if problem:
            self._withdraw()
        elif nodes != self._published:
            self._publish(nodes, await asyncio.to_thread(compute_digest, nodes.values()))
            await asyncio.sleep(PAUSE_PER_NODE * len(nodes))

    def _publish(self, nodes: dict[str, bytes], digest: str) -> None:
        old, before = self._record, self._published
        patch = NodeSummariesPatch(
            [summary for name, summary in nodes.items() if before.get(name) != summary],
            [summary for name, summary in before.items() if name not in nodes],
            digest=digest,
        )
        span = frozenset(nodes).union(before)  # the agent of a deleted Node must hear of that too
        if old is not None and old.span == span:
            span = old.span  # the versions in the history share it
        self._record, self._published = NodeSummaries(tuple(nodes.values()), span=span, digest=digest), nodes
        empty = NodeSummariesPatch((), digest=digest).encode(Media.PROTOBUF, None, "")
        self._unchanged = envelope.watch_frame(
            "MODIFIED", envelope.wrap(NODE_SUMMARIES.api_version, PATCH_KIND, empty)
        )
        self._stores.publish([Change(NODE_SUMMARIES.store, old, self._record, patch)])

    def _withdraw(self) -> None:
        if self._record is not None:
            self._stores.publish([Change(NODE_SUMMARIES.store, self._record, None)])
            self._record, self._published = None, {}


def _size_problem(nodes: dict[str, bytes]) -> str:
    """Return why the summaries are too large to send, or an empty string."""
    for name, summary in nodes.items():
        if len(summary) > MAX_NODE_BYTES:
            return (
                f"Node {name} has over {MAX_NODE_BYTES >> 10} KiB of labels, taints, addresses and "
                "node.antrea.io annotations. Remove some"
            )
    if sum(map(len, nodes.values())) + len(nodes) >= MAX_BYTES:
        return f"the summaries of all Nodes exceed {MAX_BYTES >> 20} MiB. Remove unused labels"
    return ""

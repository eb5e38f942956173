"""Write Pod CIDRs to the Nodes that have none. The Nodes are the only stored state.

Three rules keep CIDRs unique:

1. A CIDR stays reserved for its Node until the watch shows that it has CIDRs or is gone. A patch with an
   unknown outcome is repeated with the same CIDR.
2. Each patch carries the Node's resourceVersion.
3. A new leader first annotates every Node without CIDRs, and then reads all Nodes again. A delayed patch of
   the previous leader is then either visible or rejected.
"""

from __future__ import annotations

import asyncio
import uuid
from ipaddress import ip_network
from typing import NamedTuple

import msgspec

from apis.kubernetes.meta import ObjectMeta
from client.errors import ApiError, ConnectionFailed
from client.events import Subject, event
from client.informer import Informer
from client.listing import RawList
from client.reflector import Reflector
from client.resources import NODES
from client.rest import RestClient
from controller.config.nodeipam import Network, NodeIPAM
from controller.features.nodeipam.cidrset import USAGE, CIDRSet
from runtime import log
from runtime.backoff import Backoff
from runtime.pace import paced
from runtime.workqueue import ReconcileLoop, WorkQueue

logger = log.get("controller.nodeipam")

FENCE = "ipam.antrea.io/node-cidr-fence"
EVENT_INTERVAL = 600.0  # seconds; Events expire after an hour
_PAGE = 100
_ERRORS = (ApiError, ConnectionFailed)


class _Spec(msgspec.Struct):
    cidrs: list[str] | None = msgspec.field(name="podCIDRs", default=None)


class _NodeObject(msgspec.Struct):
    metadata: ObjectMeta
    spec: _Spec = msgspec.field(default_factory=_Spec)


class _Node(NamedTuple):
    name: str
    uid: str
    cidrs: tuple[Network, ...]
    version: str  # empty once it has CIDRs, so that status updates trigger nothing


def _read_node(raw: bytes | msgspec.Raw) -> _Node:
    node = msgspec.json.decode(raw, type=_NodeObject)
    cidrs = tuple(ip_network(text, strict=False) for text in node.spec.cidrs or ())
    return _Node(
        node.metadata.name, node.metadata.uid, cidrs, "" if cidrs else node.metadata.resource_version
    )


class CIDRAllocator:
    """Allocates Pod CIDRs for one term of leadership."""

    def __init__(self, client: RestClient, config: NodeIPAM, replica: str) -> None:
        self._client, self._replica = client, replica
        self._sets = [CIDRSet(cluster, config.mask_size(cluster.version)) for cluster in config.clusters]
        self._services = config.services
        self._nodes = Informer("Node", _read_node)
        self._reserved: dict[str, tuple[Network, ...]] = {}  # by Node UID; empty if none was free
        self._writes: WorkQueue[str] = WorkQueue(self._write, name="node-cidr", expected=_ERRORS)

    async def run(self) -> None:
        """Allocate until cancelled."""
        reflector = Reflector(self._client, NODES.path(), self._nodes)
        backoff = Backoff()
        while not reflector.version:
            try:
                reflector.version = await self._fence()
            except _ERRORS as error:
                logger.warning("Failed to take over the allocation of Pod CIDRs, retrying: %s", error)
                await backoff.wait()
        loop = ReconcileLoop("node-ipam", self._reserve, at_start=False, cooldown=0.05)
        self._nodes.on_change(loop.trigger)
        try:
            async with asyncio.TaskGroup() as tasks:
                for task in (reflector.run(), loop.run(), self._writes.run()):
                    tasks.create_task(task)
        finally:
            USAGE.clear()

    async def _fence(self) -> str:
        """Invalidate earlier leaders' pending patches. Return a resourceVersion that includes the others."""
        nodes, token = Informer("Node", _read_node), ""
        while True:
            page = await self._list(_PAGE, token)
            await nodes.list_page(page.items or ())
            if not (token := page.metadata.continue_):
                break
        patch = {"metadata": {"annotations": {FENCE: uuid.uuid4().hex}}}
        for node in nodes.objects.values():
            if not node.cidrs:
                await self._patch(node, patch)
        return (await self._list(1)).metadata.resource_version

    async def _list(self, limit: int, token: str = "") -> RawList:
        body = await self._client.get(NODES.path(), {"limit": limit, "continue": token})
        return msgspec.json.decode(body, type=RawList)

    async def _reserve(self) -> None:
        nodes = list(self._nodes.objects.values())
        pending = [node for node in nodes if not node.cidrs]
        self._reserved = {
            node.uid: self._reserved[node.uid] for node in pending if node.uid in self._reserved
        }
        used = [tuple(self._services), *self._reserved.values(), *(node.cidrs for node in nodes)]
        for cidr_set in self._sets:
            cidr_set.clear()
            async for cidr in paced(cidr for cidrs in used for cidr in cidrs):
                cidr_set.occupy(cidr)
            cidr_set.report()  # before a released subnet is allocated again
        async for node in paced(pending):
            before = self._reserved.get(node.uid)
            if not before:
                full = any(cidr_set.full for cidr_set in self._sets)
                self._reserved[node.uid] = () if full else tuple(each.allocate() for each in self._sets)
            if self._reserved[node.uid] != before:
                self._writes.add(node.name)
        for cidr_set in self._sets:
            cidr_set.report()

    async def _write(self, name: str) -> None:
        node = self._nodes.objects.get(name)
        if node is None or node.cidrs or node.uid not in self._reserved:
            return
        cidrs = [str(cidr) for cidr in self._reserved[node.uid]]
        if not cidrs:
            await self._report_exhaustion(node)
            self._writes.add_after(name, EVENT_INTERVAL)
            return
        metadata = {"resourceVersion": node.version, "annotations": {FENCE: None}}
        await self._patch(node, {"metadata": metadata, "spec": {"podCIDR": cidrs[0], "podCIDRs": cidrs}})
        logger.info("Allocated %s to Node %s", ", ".join(cidrs), name)

    async def _patch(self, node: _Node, patch: object) -> None:
        try:
            await self._client.patch(NODES.path(node.name), patch)
        except ApiError as error:
            if error.status != 404:
                raise

    async def _report_exhaustion(self, node: _Node) -> None:
        ranges = ", ".join(str(cidr_set.cluster) for cidr_set in self._sets)
        note = (
            f"No Pod CIDR is left for Node {node.name} in {ranges}: "
            "delete unused Nodes or enlarge nodeIPAM.clusterCIDRs"
        )
        logger.warning("%s", note)
        subject = Subject("v1", "Node", node.name, node.uid)
        body = event(
            subject, "antrea-controller", self._replica, "AllocateCIDR", "CIDRNotAvailable", note, "Warning"
        )
        await self._client.create(subject.path, body)

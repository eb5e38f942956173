"""Maintain an ExternalEntity for each ExternalNode (Antrea v2.7), and report errors in its status.

An ExternalNode with a duplicate IP keeps its entity. Otherwise a user could remove a machine's policies by
creating a second ExternalNode.
"""

from __future__ import annotations

from typing import Any

import msgspec

from apis.antrea.externalnodes import VALID, ExternalNode, entity_of
from apis.kubernetes.meta import Condition, ObjectMeta
from client.errors import ApiError, ConnectionFailed
from client.resources import EXTERNAL_ENTITIES, EXTERNAL_NODES
from client.rest import RestClient
from controller.core.informers.inputs import Key
from controller.core.informers.tables import Table
from controller.features.externalnodes.addresses import Addresses
from runtime import log
from runtime.backoff import Backoff
from runtime.clock import now_text
from runtime.workqueue import WorkQueue

logger = log.get("controller.externalnodes")


class _Meta(ObjectMeta):
    owner_references: list[dict[str, Any]] | None = None


class Entity(msgspec.Struct):
    metadata: _Meta
    spec: dict[str, Any] | None = None

    @property
    def owner(self) -> Key | None:
        """The owning ExternalNode, if any."""
        first = (self.metadata.owner_references or [{}])[0]
        return (self.metadata.namespace, first["name"]) if first.get("kind") == "ExternalNode" else None


class Nodes(Table[ExternalNode]):
    def __init__(self) -> None:
        super().__init__(EXTERNAL_NODES, "ExternalNode", ExternalNode, lambda node: node)
        self.addresses = Addresses()

    def changed(self, key: Key, old: ExternalNode | None, new: ExternalNode | None) -> None:
        self.addresses.node_seen(key, new)


class Entities(Table[Entity]):
    def __init__(self) -> None:
        super().__init__(EXTERNAL_ENTITIES, "ExternalEntity", Entity, lambda entity: entity)
        self.owned: dict[Key, set[str]] = {}  # entity names, by ExternalNode

    def changed(self, key: Key, old: Entity | None, new: Entity | None) -> None:
        if old and old.owner:
            self.owned[old.owner].discard(key[1])
            if not self.owned[old.owner]:
                del self.owned[old.owner]
        if new and new.owner:
            self.owned.setdefault(new.owner, set()).add(key[1])


class EntityWriter:
    """Reconciles ExternalEntities during one leadership term."""

    def __init__(self, client: RestClient, nodes: Nodes, entities: Entities) -> None:
        self._client, self._nodes, self._entities = client, nodes, entities
        self._queue = WorkQueue(
            self._settle, name="external-entities", expected=(ApiError, ConnectionFailed), complain=_complain
        )

    async def run(self) -> None:
        """Reconcile until cancelled."""
        patience = Backoff(initial=0.05, maximum=1)
        while not all(table.listed and not table.missing for table in (self._nodes, self._entities)):
            await patience.wait()
        self._nodes.addresses.concerned = self._queue.add
        with (
            self._nodes.subscribed(lambda key, *_: self._queue.add(key)),
            self._entities.subscribed(self._entity_seen),
        ):
            for key in (*self._nodes.heard, *self._entities.owned):
                self._queue.add(key)
            await self._queue.run()

    def _entity_seen(self, key: Key, old: Entity | None, new: Entity | None) -> None:
        """Queue the entity's owner, and any ExternalNode whose entity could have this name."""
        for name in (key[1], key[1].rpartition("-")[0]):
            self._queue.add((key[0], name))
        if new and new.owner:
            self._queue.add(new.owner)

    async def _settle(self, key: Key) -> None:
        node = self._nodes.heard.get(key)
        if node is None:
            await self._delete(key)
            return
        problem = await self._write(key, node)
        if problem is None:  # delete the old entity last, so that policies stay enforced
            await self._delete(key, but=node.entity_name)
            problem = self._nodes.addresses.conflict(key, node)
        reason, message = problem or ("EntityCreated", f"policies select ExternalEntity {node.entity_name}")
        condition = Condition(VALID, str(problem is None), reason=reason, message=message)
        if patch := node.status_patch(condition, now_text()):
            await self._client.patch(EXTERNAL_NODES.path(key[1], key[0], "status"), patch)

    async def _write(self, key: Key, node: ExternalNode) -> tuple[str, str] | None:
        """Create or update the entity. Return a condition reason and message if that is impossible."""
        if not node.interface.addresses:
            return "NoAddress", (
                f"failed to get IPs form Interfaces[0] from ExternalNode {key[1]}: "  # as upstream spells it
                "write the machine's addresses into spec.interfaces[0].ips"
            )
        name, wanted = node.entity_name, entity_of(node)
        present = self._entities.heard.get((key[0], name))
        if present is not None and present.owner != key:
            return "EntityConflict", (
                f"the ExternalEntity {name} exists and is not this ExternalNode's: delete it, or choose "
                "another name"
            )
        try:
            if present is None:
                await self._client.create(EXTERNAL_ENTITIES.path(namespace=key[0]), wanted)
            elif patch := _difference(present, wanted):
                await self._client.patch(EXTERNAL_ENTITIES.path(name, key[0]), patch)
        except ApiError as error:
            if error.status != 422:
                raise
            return "EntityRefused", str(error)
        return None

    async def _delete(self, key: Key, but: str = "") -> None:
        for name in self._entities.owned.get(key, set()) - {but}:
            await self._client.delete(EXTERNAL_ENTITIES.path(name, key[0]))


def _difference(present: Entity, wanted: dict[str, Any]) -> dict[str, Any] | None:
    """Return a merge patch, or None if unchanged. Named ports and annotations added by users are kept."""
    meta, labels = wanted["metadata"], present.metadata.labels or {}
    same_spec = all((present.spec or {}).get(key) == value for key, value in wanted["spec"].items())
    if same_spec and (labels, present.metadata.owner_references) == (meta["labels"], meta["ownerReferences"]):
        return None
    return {"metadata": {**meta, "labels": dict.fromkeys(labels) | meta["labels"]}, "spec": wanted["spec"]}


def _complain(key: Key, error: Exception) -> None:
    if not (isinstance(error, ApiError) and error.status in (404, 409)):  # the watch will requeue it
        logger.warning("Failed to update the ExternalEntity or status of ExternalNode %s/%s: %s", *key, error)

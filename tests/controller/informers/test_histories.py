"""Whatever became of lists and watches: the controller ends where one ends that has just been started."""

from __future__ import annotations

import asyncio
import functools
import json
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest

from apis.antrea import codec as antrea
from apis.record import Media
from apiserver.stores import Stores
from client.listing import ListSplitter
from client.protobuf_listing import MessageSplitter
from client.resources import CLUSTER_POLICIES, NAMESPACES, NETWORK_POLICIES, NODES, PODS, Resource
from client.rest import RestClient
from computation.graph import Graph
from controller.core.informers import sources
from controller.core.informers.batch_processor import BatchProcessor
from controller.core.informers.inputs import Key, Queue
from controller.core.informers.markers import Markers
from controller.core.informers.watches import Watches, name_of
from controller.features.antreapolicy.admission.references import TierReferences
from runtime.backoff import Backoff
from tests.client.kubernetes_api import serving
from tests.controller.informers.cluster import Cluster
from tests.controller.objects import Object, allow_from, namespace, node, pod, policy
from tests.support.waiting import API_ERRORS, eventually

RESOURCES = (NAMESPACES, NODES, PODS, NETWORK_POLICIES, CLUSTER_POLICIES)
NODE_NAMES = ("n1", "n2", "n3")
STORES = ("networkpolicies", "addressgroups", "appliedtogroups")


@pytest.fixture(autouse=True)
def small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    """A few objects meet all the pauses that a large cluster does."""
    monkeypatch.setattr(Backoff, "next", lambda _: 0.002)
    monkeypatch.setattr("runtime.pace.SLICE_SECONDS", 0.0)
    monkeypatch.setattr("controller.core.informers.watches.Queue", functools.partial(Queue, 2))
    monkeypatch.setattr("client.reflector.ListSplitter", functools.partial(ListSplitter, 1))
    monkeypatch.setattr("client.reflector.MessageSplitter", functools.partial(MessageSplitter, 1))


class Controller:
    """From the reflectors to the stores."""

    def __init__(self, client: RestClient) -> None:
        self.watches, self.graph, self.stores = Watches(), Graph(), Stores()
        watches = self.watches
        sources.follow(watches, self.graph)
        watches.compute(CLUSTER_POLICIES, antrea.CLUSTER_POLICIES, self._policy)
        self.table = watches.add(TierReferences(CLUSTER_POLICIES, "ClusterNetworkPolicy"))
        self.markers = Markers(self._mark, watches.inputs["pods"].knows)
        self.pump = BatchProcessor(
            self.graph,
            watches.queue,
            watches.inputs,
            watches.applications,
            self.stores.publish,
            self.markers.settled,
            self.stores.batch,
        )
        self.reflectors = watches.reflectors(client)

    def _policy(self, key: Key, value: Any) -> None:
        self.graph.delete_antrea_policy(*key) if value is None else self.graph.upsert_antrea_policy(value)

    def _mark(self, *_: str) -> None:
        assert not (self.pump.synced.is_set() and self.graph.dirty), "a marker before what follows from it"

    async def catch_up(self, cluster: Cluster) -> None:
        for resource in RESOURCES:
            reflector = self.reflectors[name_of(resource)]
            lists = reflector.lists
            await eventually(
                (lambda each=reflector, lists=lists: each.lists > lists + 1)
                if resource in cluster.unserved
                else (lambda each=reflector: each.version == str(cluster.version) and not each.missing),
                f"{resource.plural} are up to date",
                ignoring=API_ERRORS,
            )
        await eventually(lambda: self.pump.synced.is_set() and not self.watches.queue.operations, "it rests")
        await self.pump.ask(step for step in ())

    def state(self) -> dict[str, Any]:
        found: dict[str, Any] = {
            store: {
                key: (_sorted(json.loads(bytes(each.record.encode(Media.JSON, None, "1")))), each.record.span)
                for key, each in self.stores.items(store)
            }
            for store in STORES
        }
        found["table"] = dict(self.table.heard)
        found["markers"] = {name: sorted(self.markers.known(name)) for name in NODE_NAMES}
        return found

    def remembered(self, resource: Resource) -> set[Key]:
        source = self.watches.inputs[name_of(resource)]
        known = {(space, name) for space, names in source._known._names.items() for name in names}
        return known | source.malformed.keys()


def _sorted(document: dict[str, Any]) -> dict[str, Any]:
    document.get("groupMembers", []).sort(key=json.dumps)
    return document


@asynccontextmanager
async def running(client: RestClient) -> AsyncIterator[Controller]:
    made = Controller(client)
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(each.run()) for each in (made.pump, *made.reflectors.values())]
        yield made
        for task in tasks:
            task.cancel()


def cluster_policy(name: str, app: str = "web", action: Any = "Drop") -> Object:
    rule = {"name": "r", "action": action, "from": [{"namespaceSelector": {"matchLabels": {"team": app}}}]}
    spec = {"priority": 1, "appliedTo": [{"podSelector": {"matchLabels": {"app": app}}}], "ingress": [rule]}
    return {"metadata": {"name": name}, "spec": spec}


def some_object(chance: random.Random, resource: Resource, key: Key, good: bool) -> Object:
    """What is not good is refused by the decoder, or by the computation."""
    app, other = chance.choices(["web", "db"], k=2)
    if resource == NAMESPACES:
        return namespace(key[1], team=app) if good else {"metadata": {"name": key[1], "labels": []}}
    if resource == NODES:
        return node(key[1])
    if resource == PODS:
        address = f"10.0.0.{chance.randrange(1, 250)}" if good else "10.0.0.256"
        return pod(*key, NODE_NAMES[0], address, app=app)
    if resource == NETWORK_POLICIES:
        bad = chance.choice([{"matchLabels": 5}, {"matchExpressions": [{"key": "a", "operator": "Near"}]}])
        return policy(*key, {"matchLabels": {"app": app}} if good else bad, ingress=[allow_from(app=other)])
    return cluster_policy(key[1], app, "Drop" if good else chance.choice([5, "Ponder"]))


class History:
    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.cluster = Cluster(RESOURCES, random.Random(seed))
        self._good: dict[tuple[Resource, Key], Object] = {}  # the last good state of objects that exist

    def step(self) -> None:
        chance, cluster = self.chance, self.cluster
        resource = chance.choice([*RESOURCES, PODS, PODS])
        key = (chance.choice("ab") if resource in (PODS, NETWORK_POLICIES) else "", chance.choice("abc"))
        what = chance.random()
        if what < 0.1:
            cluster.compact()
        elif what < 0.12:
            cluster.undefine(CLUSTER_POLICIES)
        elif resource in cluster.unserved:
            cluster.define(resource)
        elif what < 0.25:
            cluster.delete(resource, key)
        else:
            if what < 0.5:
                cluster.delete(resource, key)
            self._write(resource, key, good=chance.random() < 0.75)

    def _write(self, resource: Resource, key: Key, good: bool) -> None:
        document = some_object(self.chance, resource, key, good)
        before = self.cluster.objects[resource].get(key)
        if before is None:
            self._good.pop((resource, key), None)
        if resource == PODS:
            document["spec"]["nodeName"] = (
                before["spec"]["nodeName"] if before else self.chance.choice(NODE_NAMES)
            )
        if good:
            self._good[resource, key] = document
        self.cluster.put(resource, document)

    def calm_down(self) -> None:
        """An object that was good once keeps that state while it is not, which no newcomer can know."""
        self.cluster.trouble = 0
        for (resource, key), document in self._good.items():
            now = self.cluster.objects[resource].get(key)
            if now and {**now, "metadata": now["metadata"].get("labels")} != {
                **document,
                "metadata": document["metadata"].get("labels"),
            }:
                self.cluster.put(resource, document)
        self.cluster.version += 1  # for a bookmark on every watch


@pytest.mark.parametrize("seed", range(6))
async def test_any_history_ends_where_a_new_controller_begins(seed: int) -> None:
    history = History(seed)
    cluster = history.cluster
    async with serving(cluster) as client, running(client) as old:
        for _ in range(2):
            cluster.trouble = history.chance.choice([0, 0.1, 0.4])
            for _ in range(100):
                history.step()
                if history.chance.random() < 0.2:
                    await asyncio.sleep(0.005)
            if history.chance.random() < 0.3:
                cluster.undefine(CLUSTER_POLICIES)
            history.calm_down()
            await old.catch_up(cluster)
            async with running(client) as new:
                await new.catch_up(cluster)
                assert old.state() == new.state()
            for resource in RESOURCES:
                assert old.remembered(resource) <= cluster.objects[resource].keys()


async def test_the_policies_of_a_definition_that_was_deleted_unseen_end() -> None:
    cluster = Cluster(RESOURCES, random.Random(0))
    cluster.put(CLUSTER_POLICIES, cluster_policy("deny"))
    async with serving(cluster) as client, running(client) as controller:
        await controller.catch_up(cluster)
        cluster.unserved.add(CLUSTER_POLICIES)
        await controller.catch_up(cluster)
        assert controller.stores.count("networkpolicies") == 1, "a server that starts answers 404, too"
        cluster.undefine(CLUSTER_POLICIES)
        await controller.catch_up(cluster)
        assert controller.stores.count("networkpolicies") == 0
        assert not controller.table.heard
        cluster.define(CLUSTER_POLICIES)
        cluster.put(CLUSTER_POLICIES, cluster_policy("deny"))
        await controller.catch_up(cluster)
        assert controller.stores.count("networkpolicies") == 1

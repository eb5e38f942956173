"""Serve ConnectionReviews and LocalConnectionReviews. Each is answered when it is created, and not stored."""

from __future__ import annotations

import asyncio
from itertools import islice
from typing import Final
from weakref import WeakValueDictionary

from apiserver.endpoints import Answer
from apiserver.errors import StatusError, bad_request, forbidden
from apiserver.request import Context
from apiserver.resources import Object, ResourceInfo
from client.rest import RestClient
from computation.graph import Graph
from computation.reachability import words
from computation.reachability.review import DENIED
from controller.core.api.resources import CONNECTION_REVIEWS, LOCAL_CONNECTION_REVIEWS
from controller.core.informers.batch_processor import Ask, in_slices
from controller.core.pods.claims import Claims
from controller.features.reachability import advice, question, redaction
from controller.features.reachability.enforcement import Enforcement
from controller.features.reachability.holds import HoldChecker
from controller.features.reachability.inventory import Inventory
from controller.features.reachability.places import NotFound
from controller.features.reachability.question import ConnectionEnd, Question
from controller.features.reachability.routing import Route, Router
from controller.features.reachability.topology import Topology
from controller.features.reachability.verdicts import Evaluator, Outcome, StatusWriter, worst

MAX_WARNINGS: Final = 10  # of each kind


class Reviews:
    def __init__(
        self,
        graph: Graph,
        ask: Ask,
        enforcement: Enforcement,
        kube: RestClient,
        inventory: Inventory | None = None,
        claims: Claims | None = None,
    ) -> None:
        self._claims = claims
        self._kube = kube
        self._graph = graph
        self._ask = ask
        self._enforcement = enforcement
        self._inventory = inventory or Inventory()
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def create(self, ctx: Context, namespace: str, body: Object) -> Answer:
        asked = question.read(body)
        topology = await self._topology(asked)
        route = await Router(topology, asked, await topology.place(asked.source, "spec.source")).route()
        route = await self._with_holds(route, names_nodes=True)
        return _review(
            CONNECTION_REVIEWS, {}, body, await self._status(route, StatusWriter(self._enforcement))
        )

    async def create_local(self, ctx: Context, namespace: str, body: Object) -> Answer:
        if not namespace:
            raise bad_request("a LocalConnectionReview must be created in a Namespace")
        asked = question.read(body, namespace)
        if asked.source.label_identity:  # the result would reveal which labels exist in other Namespaces
            raise bad_request("spec.source.labelIdentity needs a ConnectionReview")
        # One review per Namespace at a time, so that one team cannot crowd out the policy computation.
        async with self._locks.setdefault(namespace, asyncio.Lock()):
            status = await self._local_status(asked, namespace)
        return _review(LOCAL_CONNECTION_REVIEWS, {"namespace": namespace}, body, status)

    async def _topology(self, asked: Question) -> Topology:
        topology = Topology(self._graph, self._ask, self._kube, self._inventory)
        if asked.entry_node:
            await topology.place(ConnectionEnd(node=asked.entry_node), "spec.entryNode")
        return topology

    async def _local_status(self, asked: Question, namespace: str) -> Object:
        topology = await self._topology(asked)
        target = asked.service if asked.frontend else asked.destination.pod
        foreign_source = asked.source.pod is not None and asked.source.pod.namespace != namespace
        foreign_target = target is not None and target.namespace != namespace
        # Decided from the request alone, so that the error does not depend on whether the source exists.
        if foreign_source and (target is None or foreign_target):
            raise _out_of_scope(namespace)
        try:
            source = await topology.place(asked.source, "spec.source")
        except NotFound:
            if foreign_source:
                return redaction.unreachable("egress")
            raise
        own_source = source.namespace == namespace
        if foreign_target and not own_source:
            raise _out_of_scope(namespace)
        try:
            route = await Router(topology, asked, source).route()
        except NotFound as error:
            if foreign_source or foreign_target:
                return redaction.unreachable("egress" if foreign_source else "ingress")
            if target is None and not own_source:
                raise _out_of_scope(namespace) from None
            if error.namespace in ("", namespace):
                raise
            return redaction.unreachable("ingress")
        reached = {key[0] for key in route.services} | {path.destination.namespace for path in route.paths}
        if not own_source and reached - {""} != {namespace}:
            if foreign_source:
                return redaction.unreachable("egress")
            raise _out_of_scope(namespace)
        writer = redaction.RedactingWriter(self._enforcement, namespace, route, self._inventory.tiers)
        status = await self._status(route, writer, namespace)
        if (foreign_source or foreign_target) and status["verdict"] == DENIED:
            own, other = ("ingress", "egress") if foreign_source else ("egress", "ingress")
            if status[own]["verdict"] != DENIED and "decisive" not in status[other]:
                return redaction.unreachable(other)
        # Holds come last, so that they cannot reveal a Pod that its Namespace's policies hide.
        held = await self._with_holds(route, names_nodes=not redaction.involves_others(route, namespace))
        return status if held is route else await self._status(held, writer, namespace)

    async def _with_holds(self, route: Route, names_nodes: bool) -> Route:
        return await HoldChecker(self._claims, self._ask, names_nodes).apply(route) if self._claims else route

    async def _status(self, route: Route, writer: StatusWriter, namespace: str = "") -> Object:
        async def write(outcomes: list[Outcome]) -> Object:
            status = writer.status(outcomes)
            await self._ask(advice.annotate(self._graph, status, route, worst(outcomes), namespace))
            return status

        evaluator = Evaluator(staged=True, namespace=namespace)
        outcomes = await in_slices(evaluator.evaluate(route))
        status = await write(outcomes)
        if evaluator.met_staged_rule:
            outcomes = await in_slices(Evaluator(staged=False).evaluate(route))
            status = {**await write(outcomes), "staged": status}
        warnings: list[str] = []
        for place, section in ((route.source, "egress"), (worst(outcomes).path.destination, "ingress")):
            if place.pod is not None and namespace in ("", place.namespace):
                warnings += islice(self._inventory.ignored_sections(place.pod, section), MAX_WARNINGS)
        if not namespace:
            warnings += (
                f"the rule {words.rule(rule)} of {words.policy(rule.policy)} has no effect on Nodes: "
                "see the policy's status"
                for rule in islice(evaluator.unsupported, MAX_WARNINGS)
            )
        return {**status, "warnings": warnings} if warnings else status


def _review(info: ResourceInfo, metadata: Object, body: Object, status: Object) -> Object:
    return {
        "kind": info.kind,
        "apiVersion": info.api_version,
        "metadata": metadata,
        "spec": body["spec"],
        "status": status,
    }


def _out_of_scope(namespace: str) -> StatusError:
    info = LOCAL_CONNECTION_REVIEWS
    reason = f"name a Pod or Service of the Namespace {namespace} as the source or the destination"
    return forbidden(info.plural, info.group, "", reason)

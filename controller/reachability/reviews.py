"""ConnectionReviews: each is answered as it is created, and not kept."""

from __future__ import annotations

from collections.abc import Generator

from apiserver.endpoints import Answer
from apiserver.errors import bad_request
from apiserver.request import Context
from apiserver.resources import Object
from client.rest import RestClient
from computation.graph import Graph
from computation.reachability.ends import Address
from computation.reachability.explaining import Direction, explain
from computation.reachability.review import ALLOWED, described, verdict
from controller.api import resources
from controller.api.queries import Ask
from controller.informers.pump import in_slices
from controller.reachability import arrival, places, question
from controller.reachability.arrival import Arrivals, Origin
from controller.reachability.enforcement import Enforcement
from controller.reachability.places import Place
from controller.reachability.question import Question


class Reviews:
    def __init__(self, graph: Graph, ask: Ask, enforcement: Enforcement, kube: RestClient) -> None:
        self._kube = kube
        self._graph = graph
        self._ask = ask
        self._enforcement = enforcement

    async def create(self, ctx: Context, namespace: str, body: Object) -> Answer:
        asked = question.read(body)
        source, destination, origin = await self._ask(self._places(asked))
        arrivals: Arrivals = {}
        if origin is not None:
            arrivals = await arrival.look_up(self._kube, origin, destination.side.end.addresses[0])
            arrivals = await self._ask(arrival.with_owners(self._graph, arrivals))
        info = resources.CONNECTION_REVIEWS
        return {
            "kind": info.kind,
            "apiVersion": info.api_version,
            "metadata": {},
            "spec": body["spec"],
            "status": await self._status(asked, source, destination, arrivals),
        }

    def _places(self, asked: Question) -> Generator[None, None, tuple[Place, Place, Origin | None]]:
        source = yield from places.find(self._graph, asked.source, "spec.source")
        destination = yield from places.find(self._graph, asked.destination, "spec.destination")
        origin = None
        if source.text != destination.text:
            source, destination = _of_one_family(source, destination)
        if source.pod is not None and destination.entity:
            origin = yield from arrival.origin(self._graph, source.pod, source.side.end)
        return source, destination, origin

    async def _status(self, asked: Question, source: Place, destination: Place, arrivals: Arrivals) -> Object:
        if source.text == destination.text:
            return _passing(f"{source.text} always reaches itself")
        if asked.service is not None:
            service = (asked.service.namespace or "default", asked.service.name)
            end = destination.side.end._replace(service=service)
            destination = destination._replace(side=destination.side._replace(end=end))

        def directions(staged: bool) -> Generator[None, None, tuple[Direction, Direction]]:
            outward, inward = yield from explain(source.side, destination.side, asked.traffic, staged)
            if arrivals:
                inward = yield from arrival.judge(arrivals, destination.side, asked.traffic, staged)
            return outward, inward

        staged = await in_slices(directions(staged=True))
        answer = self._answer(*staged, source, destination, arrivals)
        if not any(look.rule.staged for found in staged for look in found.looks):
            return answer
        enforced = await in_slices(directions(staged=False))
        return {**self._answer(*enforced, source, destination, arrivals), "staged": answer}

    def _answer(
        self, outward: Direction, inward: Direction, source: Place, destination: Place, arrivals: Arrivals
    ) -> Object:
        egress = self._direction(outward, source)
        ingress = self._direction(inward, destination)
        if arrivals and inward.allowed is not None and inward.looks:
            ingress["reason"] += f" (the Pod arrives with {' or '.join(arrivals)})"
        if source.is_node and source.node == destination.node:
            ingress = {"verdict": ALLOWED, "reason": f"{source.text} always reaches its own Pods"}
        return {"verdict": verdict(egress, ingress), "egress": egress, "ingress": ingress}

    def _direction(self, found: Direction, place: Place) -> Object:
        answer = described(found, place.text)
        if place.entity:
            answer["externalEntity"] = place.entity
        asked = [look.rule.policy for look in found.looks] + [rule.policy for rule in found.isolating]
        if asked:
            answer["enforcement"] = self._enforcement.on(place.node, asked)
        return answer


def _passing(reason: str) -> Object:
    direction = {"verdict": ALLOWED, "reason": reason}
    return {"verdict": ALLOWED, "egress": direction, "ingress": direction}


def _of_one_family(source: Place, destination: Place) -> tuple[Place, Place]:
    """The ends with the addresses that they use: those of the destination's first family that both have."""
    versions = {each.version for each in source.side.end.addresses}
    common = [each.version for each in destination.side.end.addresses if each.version in versions]
    if not common:
        raise bad_request(f"{source.text} and {destination.text} have no addresses of one family")
    if source.side.end.name or destination.side.end.name:
        return source, destination  # by which family is not known

    def of_family(place: Place) -> Place:
        addresses: tuple[Address, ...] = tuple(
            each for each in place.side.end.addresses if each.version == common[0]
        )
        return place._replace(side=place.side._replace(end=place.side.end._replace(addresses=addresses)))

    return of_family(source), of_family(destination)

"""Serve `antctl query`: the policies that apply to a Pod (``/endpoint``) and the rule that decides traffic
between two Pods (networkpolicyevaluation). The Namespace defaults to ``default``.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Generator, Iterator
from heapq import merge
from typing import Final, TypeVar

import msgspec
from aiohttp import web

from apiserver.endpoints import Answer, Functions
from apiserver.errors import internal
from apiserver.request import Context
from apiserver.resources import Object
from apiserver.server import ApiServer
from computation.evaluation import Verdict, evaluate
from computation.graph import Graph
from computation.querying import (
    Membership,
    Policies,
    RuleReference,
    Source,
    membership_of,
    references,
    referring,
    sources,
)
from controller.core.api import resources
from controller.core.api.routes import RoutedEndpoint
from controller.core.api.written import written
from controller.core.informers.batch_processor import Ask, in_slices
from runtime.pace import paced

AT_ONCE: Final = 1024  # entries of a list that are encoded and sent in one step

T = TypeVar("T")
PodName = tuple[str, str]  # namespace, name

_encode = msgspec.json.Encoder().encode


def register(server: ApiServer, graph: Graph, ask: Ask) -> None:
    queries = Queries(graph, ask)
    server.path("/endpoint", queries.endpoint)
    server.register(RoutedEndpoint(resources.EVALUATION, Functions(create=queries.evaluation)))


class Queries:
    def __init__(self, graph: Graph, ask: Ask) -> None:
        self._graph = graph
        self._ask = ask

    # --- which policies apply to a Pod, and which rules name it ---

    async def endpoint(self, ctx: Context) -> web.StreamResponse:
        name, namespace = ctx.query.get("pod", ""), ctx.query.get("namespace", "")
        if not name:
            return web.Response(status=400, text="pod must be provided\n")
        found = await self._ask(self._concerning((namespace or "default", name)))
        if found is None:
            return web.Response(status=404, text="could not find any endpoints matching your selection\n")
        place, others = found
        pod = {"namespace": namespace, "name": name} if namespace else {"name": name}
        lists = {
            "policies": await in_slices(_encoded(sources(place.applied))),
            "ingresssrcrules": await in_slices(_encoded(references(others, "In", place.groups))),
            "egressdstrules": await in_slices(_encoded(references(others, "Out", place.groups))),
        }
        return web.Response(
            body=_endpoint_text(pod, lists), headers={"Content-Type": "text/plain; charset=utf-8"}
        )

    def _concerning(self, pod: PodName) -> Generator[None, None, tuple[Membership, Policies] | None]:
        endpoint = self._graph.pod(*pod)
        if endpoint is None:
            return None
        return (yield from membership_of(endpoint)), (yield from referring(endpoint))

    # --- which rule decides about the traffic between two ---

    async def evaluation(self, ctx: Context, namespace: str, body: Object) -> Answer:
        answer = await written(ctx, resources.EVALUATION, body)
        answer.pop("response", None)
        request = answer.get("request") or {}
        source, destination = _pod_of(request.get("source")), _pod_of(request.get("destination"))
        if source == destination:
            return answer  # that traffic never leaves the Pod
        both = await self._ask(self._standings(source, destination))
        verdict = await in_slices(evaluate(*both)) if both is not None else None
        if verdict is not None:
            answer["response"] = _response(verdict)
        return answer

    def _standings(
        self, source: PodName, destination: PodName
    ) -> Generator[None, None, tuple[Membership, Membership] | None]:
        first, second = self._graph.pod(*source), self._graph.pod(*destination)
        if first is None or second is None:
            return None
        return (yield from membership_of(first)), (yield from membership_of(second))


def _pod_of(entity: Object | None) -> PodName:
    """Return the entity's Pod. Like upstream, raises InternalError if it names none."""
    pod = (entity or {}).get("pod") or {}
    if not pod.get("name"):
        raise internal("invalid NetworkPolicyEvaluation request entities")
    return pod.get("namespace") or "default", pod["name"]


def _reference(policy: Source) -> Object:
    return {name: value for name, value in policy._asdict().items() if value}


def _response(verdict: Verdict) -> Object:
    rule = {"direction": verdict.direction, "name": verdict.name, "action": verdict.action}
    response: Object = {"networkPolicy": _reference(verdict.policy)}
    if verdict.position:
        response["ruleIndex"] = verdict.position
    return {**response, "rule": {name: value for name, value in rule.items() if value}}


def _entry(found: Source | RuleReference) -> Object:
    if isinstance(found, Source):
        return _reference(found)
    entry = {"policyref": _reference(found.policy), "direction": found.direction}
    return {**entry, "ruleindex": found.position} if found.position else entry


def _encoded(found: Iterator[Source | RuleReference | None]) -> Generator[None, None, list[bytes]]:
    """Return the entries encoded and sorted, because the graph's order depends on its history.

    Each is encoded immediately: 100,000 live tuples would slow down garbage collection.
    """
    runs: list[list[bytes]] = [[]]
    for each in found:
        if each is None:
            yield
            continue
        if len(runs[-1]) == AT_ONCE:
            runs[-1].sort()
            runs.append([])
        runs[-1].append(_encode(_entry(each)))
    runs[-1].sort()
    entries: list[bytes] = []
    for entry in merge(*runs):
        entries.append(entry)
        if not len(entries) % AT_ONCE:
            yield
    return entries


async def _endpoint_text(pod: Object, lists: dict[str, list[bytes]]) -> AsyncIterator[bytes]:
    """Yield the ``/endpoint`` response in chunks; it is large if many policies select the Pod."""
    yield b'{"endpoints":[' + _encode(pod)[:-1]
    for name, entries in lists.items():
        async for start in paced(range(0, len(entries), AT_ONCE)):
            yield (b"," if start else b',"%b":[' % name.encode()) + b",".join(
                entries[start : start + AT_ONCE]
            )
        if entries:
            yield b"]"
    yield b"}]}\n"

"""policystates: realization and counters of all policies as one watch, which upstream's resources lack.

A watch begins with every policy, then a bookmark. Nothing is stored for it: a watcher has the set of policies
of which there is news, and gets each as it is when its turn comes. So a watch cannot be resumed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final

import msgspec
from aiohttp import web

from apis.controlplane.records import PolicyRecord
from apis.controlplane.v1beta2_pb2 import NetworkPolicy
from apis.record import Change
from apis.schemas import definitions
from apiserver import errors
from apiserver.endpoints import Endpoint, aborter
from apiserver.pace import Pace
from apiserver.parsing.options import read_options
from apiserver.request import JSON, Context
from apiserver.resources import Object, ResourceInfo
from apiserver.responses import render
from apiserver.stores import Stores
from apiserver.watch.stream import STUCK_SECONDS
from controller.api.resources import NETWORK_POLICIES, REACHABILITY
from controller.statistics.counters import Statistics
from controller.status.realization import Realization

STATES: Final = ResourceInfo(
    REACHABILITY,
    "v1alpha1",
    "policystates",
    "PolicyState",
    namespaced=True,
    verbs=("watch",),
    definitions=definitions(),
)
MOST_WATCHES: Final = 64
GATHER: Final = 0.5  # seconds in which news of one policy become one event
NAMED: Final = 5  # nodes
_TYPE: Final = {"kind": STATES.kind, "apiVersion": STATES.api_version}


class _News:
    def __init__(self, policies: Iterable[str]) -> None:
        self.policies = set(policies)
        self.sent: dict[str, str] = {}  # the Namespace of each policy that the watcher has


class PolicyStates(Endpoint):
    def __init__(self, stores: Stores, realization: Realization, statistics: Statistics) -> None:
        super().__init__(STATES)
        self._stores = stores
        self._realization = realization
        self._statistics = statistics
        self._watches: set[_News] = set()
        self._closed = False

    def served_media(self) -> tuple[str, ...]:
        return (JSON,)

    def changed(self, uid: str) -> None:
        for news in self._watches:
            news.policies.add(uid)

    def published(self, changes: Iterable[Change]) -> None:
        for change in changes if self._watches else ():
            if change.resource == NETWORK_POLICIES.store:
                self.changed(change.key[1])

    async def close(self) -> None:
        self._closed = True

    async def watch(self, ctx: Context) -> web.StreamResponse:
        if ctx.info.name or any(map(ctx.query.get, ("fieldSelector", "labelSelector", "resourceVersion"))):
            raise errors.bad_request(
                "policystates are watched from the start, and selected by Namespace only"
            )
        options = read_options(STATES, ctx.query, ctx.info.namespace, watch=True)
        if len(self._watches) >= MOST_WATCHES:
            raise errors.too_many_requests()
        news = _News(name for _, name in self._stores.keys(NETWORK_POLICIES.store))
        response = web.StreamResponse(headers={**render.HEADERS, "Content-Type": JSON})
        self._watches.add(news)
        try:
            await response.prepare(ctx.http)
            async with asyncio.timeout(options.timeout):
                await self._send(response, news, ctx.info.namespace)
                await _write(response, [{"type": "BOOKMARK", "object": {**_TYPE, "metadata": {}}}])
                while ctx.http.transport is not None and not self._closed:
                    await asyncio.sleep(GATHER)
                    await self._send(response, news, ctx.info.namespace)
        except TimeoutError:
            pass
        except ConnectionError:
            aborter(ctx.http)()
        finally:
            self._watches.remove(news)
        return response

    async def _send(self, response: web.StreamResponse, news: _News, namespace: str) -> None:
        due, news.policies = news.policies, set()
        pace, events = Pace(), []
        for uid in due:
            if event := self._event(uid, news.sent, namespace):
                events.append(event)
            if pace.due():
                await _write(response, events)
                events.clear()
                await pace.rest()
        await _write(response, events)

    def _event(self, uid: str, sent: dict[str, str], wanted: str) -> Object | None:
        stored = self._stores.get(NETWORK_POLICIES.store, ("", uid))
        if stored is None:
            if uid not in sent:
                return None
            return {
                "type": "DELETED",
                "object": {**_TYPE, "metadata": {"name": uid, "namespace": sent.pop(uid)}},
            }
        record = stored.record
        assert isinstance(record, PolicyRecord)
        namespace = NetworkPolicy.FromString(record.body[record.source_at :]).sourceRef.namespace
        if wanted not in ("", namespace):
            return None
        kind, sent[uid] = "MODIFIED" if uid in sent else "ADDED", namespace
        metadata = {"name": uid, "namespace": namespace, "generation": abs(record.generation)}
        return {
            "type": kind,
            "object": {**_TYPE, "metadata": metadata, **self._nodes(record), **self._statistics.of(uid)},
        }

    def _nodes(self, record: PolicyRecord) -> Object:
        reports = self._realization.of(record.uid)
        pending, failures = [], []
        for node in record.span:
            report = reports.get(node)
            if report is None or report.generation != record.generation:
                pending.append(node)
            elif report.failed:
                failures.append(f"{node}: {report.message}")
        return {
            "desiredNodes": len(record.span),
            "realizedNodes": len(record.span) - len(pending) - len(failures),
            "pendingNodes": sorted(pending)[:NAMED],
            "failures": sorted(failures)[:NAMED],
        }


async def _write(response: web.StreamResponse, events: list[Object]) -> None:
    """Raises ConnectionError."""
    if not events:
        return
    try:
        async with asyncio.timeout(STUCK_SECONDS):
            await response.write(msgspec.json.Encoder().encode_lines(events))
    except TimeoutError:
        raise ConnectionError("the watcher reads nothing") from None

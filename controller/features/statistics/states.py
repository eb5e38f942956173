"""Serve policystates: one watch for the realization and counters of all policies. Upstream has none.

A watch sends every policy, a bookmark, and then the latest state of each changed policy. No history is kept,
so a watch cannot be resumed.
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
from apiserver.parsing.options import read_options
from apiserver.request import JSON, Context
from apiserver.resources import Object, ResourceInfo
from apiserver.responses import render
from apiserver.stores import Stores
from apiserver.watch.stream import STUCK_SECONDS
from controller.config.limits import SHARED_RESOURCES, NamespaceLimits
from controller.core.api.resources import NETWORK_POLICIES, REACHABILITY
from controller.core.status.realization import Realization
from controller.features.statistics.counters import Statistics
from runtime.pace import Pace
from runtime.quota import Quota, QuotaExceeded

STATES: Final = ResourceInfo(
    REACHABILITY,
    "v1alpha1",
    "policystates",
    "PolicyState",
    namespaced=True,
    verbs=("watch",),
    definitions=definitions(),
)
MOST_WATCHES: Final = 192
RESERVED_WATCHES: Final = 64  # for cluster-wide watches
GATHER: Final = 0.5  # seconds over which a policy's changes are coalesced
NAMED: Final = 5  # Nodes listed per field
_TYPE: Final = {"kind": STATES.kind, "apiVersion": STATES.api_version}


class _WatchState:
    def __init__(self, policies: Iterable[str]) -> None:
        self.policies = set(policies)
        self.sent: dict[str, str] = {}  # the Namespace of each policy that the watcher has


class PolicyStates(Endpoint):
    def __init__(
        self,
        stores: Stores,
        realization: Realization,
        statistics: Statistics,
        limits: NamespaceLimits | None = None,
    ) -> None:
        super().__init__(STATES)
        self._stores = stores
        self._realization = realization
        self._statistics = statistics
        self._watches: set[_WatchState] = set()
        self._closed = False
        self._quota = Quota(
            "watches of policystates",
            capacity=MOST_WATCHES,
            reserved=RESERVED_WATCHES,
            per_namespace=(limits or NamespaceLimits()).policy_state_watches,
            setting="namespaceLimits.policyStateWatches",
        )
        SHARED_RESOURCES.track("policy_state_watches", self._quota.usage)

    def served_media(self) -> tuple[str, ...]:
        return (JSON,)

    def changed(self, uid: str) -> None:
        for news in self._watches if uid else ():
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
        try:
            self._quota.check(ctx.info.namespace)
        except QuotaExceeded as error:
            raise errors.StatusError(
                429, "TooManyRequests", str(error), headers={"Retry-After": "1"}
            ) from error
        news = _WatchState(name for _, name in self._stores.keys(NETWORK_POLICIES.store))
        response = web.StreamResponse(headers={**render.HEADERS, "Content-Type": JSON})
        self._watches.add(news)
        self._quota.acquire(news, ctx.info.namespace)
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
            self._quota.release(news)
        return response

    async def _send(self, response: web.StreamResponse, news: _WatchState, namespace: str) -> None:
        due, news.policies = news.policies, set()
        pace, events = Pace(), []
        for uid in due:
            if event := self._event(uid, news.sent, namespace):
                events.append(event)
            if pace.due():
                await _write(response, events)
                events.clear()
                await pace.yield_to_loop()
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
    """Send watch events. Raises ConnectionError if the client is gone or stops reading."""
    if not events:
        return
    try:
        async with asyncio.timeout(STUCK_SECONDS):
            await response.write(msgspec.json.Encoder().encode_lines(events))
    except TimeoutError:
        raise ConnectionError("the watcher reads nothing") from None

"""Tells the controller what this node has realized: the last word on each policy, hundreds in a request.

Upstream's controllers, and the first ones of this project, take one policy at a time: they get a
NetworkPolicyStatus for each, a few of them under way at once.

A failure is tried again with a growing pause (Antrea: 5 s to 300 s). A new full state, perhaps from another
controller, makes everything worth reporting again.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from typing import Protocol

from agent.policies.reconcile import Realization
from agent.policies.wire import API_VERSION
from apis import envelope
from apis.controlplane import reports
from apis.controlplane import v1beta2_pb2 as pb
from client.errors import ApiError, ConnectionFailed
from runtime import log
from runtime.backoff import Backoff
from runtime.timeouts import wait_for

logger = log.get(__name__)

AT_ONCE = 500  # policies in a request
WORKERS = 4  # requests at a time to a controller that takes one policy in each
GATHER = 0.05  # seconds between the first new report and the first request: bursts coalesce
PROTOBUF = "application/vnd.kubernetes.protobuf"


class Sink(Protocol):
    """What is needed of a client to the controller (client.rest.RestClient has it)."""

    async def request(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, str] | None = None,
        body: object = None,
        content_type: str = "",
        accept: str = "",
    ) -> object: ...


class Reporter:
    def __init__(
        self, node: str, connect: Callable[[], Awaitable[Sink]], wanted: Callable[[str], bool]
    ) -> None:
        """``wanted(policy)`` says whether the controller in use takes reports on that policy."""
        self._node = node
        self._connect = connect
        self._wanted = wanted
        self._pending: dict[str, Realization] = {}
        self._sent: dict[str, Realization] = {}  # to the controller in use
        self._together = True  # unless the controller in use takes one policy at a time
        self._work = asyncio.Event()
        self._anew = asyncio.Event()
        self.reported = 0

    def put(self, realizations: Iterable[Realization]) -> None:
        """Queue what has not been said yet."""
        for realization in realizations:
            policy = realization.policy
            if (policy in self._pending or self._sent.get(policy) != realization) and self._wanted(policy):
                self._pending[policy] = realization
                self._sent.pop(policy, None)  # once this is under way, the earlier word is news again
        if self._pending:
            self._work.set()

    def forget(self, policies: Iterable[str]) -> None:
        """These policies have ended."""
        for policy in policies:
            self._pending.pop(policy, None)
            self._sent.pop(policy, None)

    def reset(self) -> None:
        """Everything is worth reporting again: a full state came from the controller."""
        self._sent = {}  # what is under way goes into the old one
        self._together = True
        self._anew.set()

    async def run(self) -> None:
        backoff = Backoff(initial=5.0, maximum=300.0)
        while True:
            await self._work.wait()
            await asyncio.sleep(GATHER)
            self._anew.clear()
            try:
                sink = await self._connect()
                await self._drain(sink)
                backoff.reset()
            except (ApiError, ConnectionFailed) as error:
                delay = backoff.next()
                logger.log(
                    log.V(1),
                    "The realization of policies cannot be reported, again in %.0f s: %s",
                    delay,
                    error,
                )
                with suppress(TimeoutError):  # another controller is worth trying at once
                    await wait_for(self._anew.wait(), delay)

    async def _drain(self, sink: Sink) -> None:
        """Send until nothing is left. The first failure ends it; what was not sent stays pending."""
        while self._pending and self._together:
            await self._send_together(sink)
        workers = [asyncio.create_task(self._worker(sink)) for _ in range(min(WORKERS, len(self._pending)))]
        try:
            await asyncio.gather(*workers)
        finally:
            for worker in workers:
                worker.cancel()
            await asyncio.gather(*workers, return_exceptions=True)
        if not self._pending:
            self._work.clear()

    async def _send_together(self, sink: Sink) -> None:
        sent, some = self._sent, dict(itertools.islice(self._pending.items(), AT_ONCE))
        try:
            await sink.request(
                "POST",
                reports.PATH,
                query={"nodeName": self._node},
                body=[reports.PolicyReport(one.policy, one.generation, one.failure) for one in some.values()],
                content_type="application/json",
            )
        except ApiError as error:
            if error.status not in (403, 404):
                raise
            self._together = False
            return
        for policy, realization in some.items():
            if self._pending.get(policy) is realization:  # neither ended nor spoken of anew meanwhile
                del self._pending[policy]
                sent[policy] = realization
        self.reported += len(some)

    async def _worker(self, sink: Sink) -> None:
        while self._pending and not self._together:
            sent = self._sent
            name, realization = self._pending.popitem()
            try:
                await self._send(sink, realization)
            except BaseException:
                self._pending.setdefault(name, realization)
                raise
            sent[name] = realization
            self.reported += 1

    async def _send(self, sink: Sink, realization: Realization) -> None:
        message = pb.NetworkPolicyStatus()
        message.metadata.name = realization.policy
        message.nodes.add(
            nodeName=self._node,
            generation=realization.generation,
            realizationFailure=bool(realization.failure),
            message=realization.failure,
        )
        await sink.request(
            "POST",
            f"/apis/{API_VERSION}/networkpolicies/{realization.policy}/status",
            body=envelope.wrap(API_VERSION, "NetworkPolicyStatus", message.SerializeToString()),
            content_type=PROTOBUF,
            accept=f"{PROTOBUF}, application/json",
        )

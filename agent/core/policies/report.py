"""Report each policy's latest realization status to the controller, in batches.

Upstream's controller and this project's early releases accept no batches. They get one NetworkPolicyStatus
per policy, a few concurrently.

Rejected reports are retried with backoff (5 s to 300 s, as upstream), and those that an outage prevented
every few seconds. After a new snapshot, all policies are reported again. While many agents connect, the
controller has them postpone their reports.
"""

from __future__ import annotations

import asyncio
import itertools
import random
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Protocol

from agent.core.policies.reconcile import Realization
from agent.core.policies.wire import API_VERSION
from agent.datapath.pipeline.results import ProgrammerError
from apis import envelope
from apis.controlplane import holds, reports
from apis.controlplane import v1beta2_pb2 as pb
from client.errors import ApiError, ConnectionFailed
from runtime import log
from runtime.backoff import Backoff
from runtime.clustersize import max_reconnect_delay, period_factor
from runtime.health import Severity
from runtime.loopclock import loop_time
from runtime.workqueue import ReconcileLoop

AT_ONCE = 500  # policies in a request
WORKERS = 4  # concurrent requests to a controller without batching
GATHER = 0.05  # seconds between the first new report and the first request: bursts coalesce
PROTOBUF = "application/vnd.kubernetes.protobuf"
_ERRORS = (ApiError, ConnectionFailed, ProgrammerError)


def longest_delay(nodes: int) -> float:
    """Return the seconds over which a cluster's agents spread their reports about the same change.

    About 500 reports a second leave the controller time for health checks.
    """
    return float(period_factor(nodes) - 1)


class Sink(Protocol):
    """The subset of ``RestClient`` that reporting needs."""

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
        self,
        node: str,
        connect: Callable[[], Awaitable[Sink]],
        wanted: Callable[[str], bool],
        cluster_size: Callable[[], int] = lambda: 0,
    ) -> None:
        """Create the reporter. ``wanted(policy)`` returns whether the controller accepts its status."""
        self._node = node
        self._connect = connect
        self._wanted = wanted
        self._cluster_size = cluster_size
        self._pending: dict[str, Realization] = {}
        self._sent: dict[str, Realization] = {}  # to the controller in use
        self._together = True  # whether the current controller accepts batches
        self._postponed_until = 0.0
        # A policy is realized only once the datapath's cached flows agree with it.
        self.wait_enforced: Callable[[], Awaitable[None]] = lambda: asyncio.sleep(0)
        self._loop = ReconcileLoop(
            "policies-report",
            self._report,
            expected=_ERRORS,
            backoff=Backoff(5, 300),
            debounce=GATHER,
            log_level=log.V(1),
            at_start=False,
            severity=Severity.WARNING,
        )
        self.reported = 0

    def put(self, realizations: Iterable[Realization]) -> None:
        """Queue the statuses that differ from those last reported."""
        for realization in realizations:
            policy = realization.policy
            if (policy in self._pending or self._sent.get(policy) != realization) and self._wanted(policy):
                self._pending[policy] = realization
                self._sent.pop(policy, None)  # a return to the previous status must be reported too
        if self._pending:
            self._loop.trigger()

    def forget(self, policies: Iterable[str]) -> None:
        """Drop the state of deleted policies."""
        for policy in policies:
            self._pending.pop(policy, None)
            self._sent.pop(policy, None)

    def reset(self) -> None:
        """Treat all statuses as unreported, after a snapshot from the controller."""
        self._sent = {}  # requests in flight update the old dictionary
        self._together = True
        self._loop.trigger_now()  # skip the backoff: this may be another controller

    def postpone(self, seconds: float) -> None:
        """Send no reports for this long, at the controller's request. This replaces its last request."""
        if self.is_postponed and self._pending:
            self._loop.trigger()
        self._postponed_until = loop_time() + min(seconds, holds.MAX_POSTPONEMENT) if seconds > 0 else 0.0

    @property
    def is_postponed(self) -> bool:
        return self._postponed_until > 0 and loop_time() < self._postponed_until

    async def run(self) -> None:
        await self._loop.run()

    async def _report(self) -> None:
        try:
            await self._drain()
        except _ERRORS as error:
            if not isinstance(error, ApiError) or error.status >= 500:
                self._loop.trigger_after(random.uniform(0.5, 1) * max_reconnect_delay(self._cluster_size()))
            raise

    async def _drain(self) -> None:
        """Send all pending status reports. Stop at the first failure, leaving the rest pending."""
        if not self._pending:
            return
        if delay := longest_delay(self._cluster_size()):
            await asyncio.sleep(random.uniform(0, delay))
        if self.is_postponed:
            self._loop.trigger_after(self._postponed_until - loop_time())
            return
        sink = await self._connect()
        while self._pending and self._together:
            await self._send_together(sink)
        workers = [asyncio.create_task(self._worker(sink)) for _ in range(min(WORKERS, len(self._pending)))]
        try:
            await asyncio.gather(*workers)
        finally:
            for worker in workers:
                worker.cancel()
            await asyncio.gather(*workers, return_exceptions=True)

    async def _send_together(self, sink: Sink) -> None:
        sent, some = self._sent, dict(itertools.islice(self._pending.items(), AT_ONCE))
        await self.wait_enforced()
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
            if self._pending.get(policy) is realization:  # not deleted or updated meanwhile
                del self._pending[policy]
                sent[policy] = realization
        self.reported += len(some)

    async def _worker(self, sink: Sink) -> None:
        while self._pending and not self._together:
            sent = self._sent
            name, realization = self._pending.popitem()
            try:
                await self.wait_enforced()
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

"""Apply queued inputs to the graph in batches, and publish the resulting changes to the stores.

When idle, a change reaches watchers in the next event-loop iteration. Under load, batches grow and events for
one object coalesce. All phases run in time slices, so probes and watches are still served. A batch is fully
computed before it is published, and requests that arrive during publication wait until it ends.
"""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict, deque
from collections.abc import Awaitable, Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import Any, Protocol, TypeVar

from apis.record import Change
from computation.errors import MalformedObject
from controller.core.informers import sync_metrics
from controller.core.informers.inputs import Input, Key, Operation, Queue
from runtime import garbage, log, metrics
from runtime.pace import Pace, UrgentPace

logger = log.get("controller.pump")

# The weight published in one call. A change weighs 4 plus the number of Nodes that it affects.
WEIGHT = 512
SETTLED = 256  # Pod updates reported in one call

FLUSHES = metrics.counter(
    "antrea_controller_flushes_total",
    "Batches of changed objects that the controller has computed and published.",
)
CHANGES = metrics.counter(
    "antrea_controller_changes_total",
    "Changes of computed policies and groups that were published to agents.",
    "resource",
)
FLUSH_SECONDS = metrics.histogram(
    "antrea_controller_flush_seconds",
    "Time from the first changed object of a batch until all of its results are published.",
    buckets=(0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 1, 5, 20),
)


class Graph(Protocol):
    """The part of computation.graph.Graph that the batch processor uses."""

    def steps(self) -> Iterator[Change | None]: ...


Publish = Callable[[list[Change]], object]
T = TypeVar("T")


class Ask(Protocol):
    """Runs a query on the policy graph between two batches of updates; see ``BatchProcessor.ask``."""

    def __call__(self, question: Generator[None, None, T], /) -> Awaitable[T]: ...


async def in_slices(steps: Generator[None, None, T]) -> T:
    """Run a generator to completion, yielding to the event loop periodically, and return its result."""
    pace = Pace()
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
        if pace.due():
            await pace.yield_to_loop()


class BatchProcessor:
    """Applies watch events to the policy graph in batches, and publishes the results.

    It is the graph's only writer, so queries must go through `ask`. ``apply`` maps each operation kind to a
    function (key, value or None). ``settled`` receives a batch's Pod updates once their effects are
    published. ``together`` is entered while a batch is being published, and ``finish`` runs last inside it.
    """

    def __init__(
        self,
        graph: Graph,
        queue: Queue,
        inputs: Mapping[str, Input],
        apply: Mapping[str, Callable[[Key, Any], None]],
        publish: Publish,
        settled: Callable[[list[Operation]], None],
        together: Callable[[], AbstractContextManager[None]] = nullcontext,
        finish: Callable[[Sequence[Change]], Awaitable[None]] | None = None,
    ) -> None:
        self._finish = finish
        self._graph = graph
        self._queue = queue
        self._inputs = inputs
        self._apply = apply
        self._publish = publish
        self._settled = settled
        self._together = together
        self._uncounted: defaultdict[str, int] = defaultdict(int)  # published changes, by resource
        self._pace = Pace()  # shared by all phases of a batch
        self._whole = asyncio.Lock()  # held during a batch or a query
        self._questions = deque[tuple[Generator[None, None, Any], asyncio.Future[Any]]]()
        self.synced = asyncio.Event()  # set once the initial state is published

    async def run(self) -> None:
        """Load the initial state, then process batches until cancelled."""
        with garbage.loading():
            await self._load()
        while True:
            await self._answer()
            await self._queue.wake.wait()
            self._queue.wake.clear()
            if self._queue.operations:
                async with self._whole:
                    seconds = await self._batch()
                # Let watches and waiting requests run before updating the metrics.
                await asyncio.sleep(0)
                FLUSHES.inc()
                FLUSH_SECONDS.observe(seconds)
                self._count_changes(seconds)

    async def ask(self, question: Generator[None, None, T]) -> T:
        """Run a query on the policy graph between two batches, and return its result.

        The query delays the next batch, so keep it short. Wait for `synced` first.
        """
        async with self._whole:
            return await in_slices(question)

    async def ask_together(self, question: Generator[None, None, T]) -> T:
        """Like `ask`, for short and frequent queries.

        All that are waiting run after the same batch. With `ask`, each takes an iteration of the event loop,
        so a busy controller would answer only a few dozen a second.
        """
        answer: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self._questions.append((question, answer))
        self._queue.wake.set()
        return await answer

    async def _answer(self) -> None:
        pace = UrgentPace()
        for _ in range(len(self._questions)):
            question, answer = self._questions.popleft()
            try:
                while not answer.cancelled():
                    next(question)
                    if pace.due():
                        await pace.yield_to_loop()
            except StopIteration as end:
                answer.set_result(end.value)
            except Exception as error:
                answer.set_exception(error)
            if pace.due():
                await pace.yield_to_loop()

    async def _load(self) -> None:
        """Consume inputs until all initial lists are complete, then compute once rather than per page."""
        started = time.perf_counter()
        pods: list[Operation] = []
        while True:
            self._pace = Pace()
            await self._take(pods)
            await self._report(pods)
            pods.clear()
            if all(source.listed for source in self._inputs.values()) and not self._queue.operations:
                break
            await self._queue.wake.wait()
            self._queue.wake.clear()
        # No clients are served yet, so the large initial state can be published as it is computed.
        await self._publish_all(self._graph.steps())
        if self._finish is not None:
            await self._finish(())
        self._count_changes(time.perf_counter() - started)
        self.synced.set()
        counts = ", ".join(f"{source.received} {kind}" for kind, source in self._inputs.items())
        logger.info("Computed the first state from %s in %.2f s", counts, time.perf_counter() - started)

    async def _batch(self) -> float:
        """Process one batch and return its duration in seconds."""
        started = time.perf_counter()
        self._pace = UrgentPace()
        taken: list[Operation] = []
        await self._take(taken)
        changes = await self._compute()
        with self._together():
            await self._publish_all(changes)
            if self._finish is not None:
                await self._finish(changes)
        await self._report(taken)
        return time.perf_counter() - started

    async def _take(self, taken: list[Operation]) -> None:
        """Feed what is queued now to the graph; what arrives meanwhile belongs to the next batch."""
        operations = self._queue.operations
        for _ in range(len(operations)):
            operation = operations.popleft()
            try:
                self._apply[operation.kind](operation.key, operation.value)
            except MalformedObject as error:
                self._inputs[operation.kind].refused(operation.key, f"{error.field}: {error.problem}")
            except Exception as error:
                # One failing object must not block the others.
                logger.exception("Computing %s %s failed", operation.kind, "/".join(operation.key))
                if operation.kind in self._inputs:
                    self._inputs[operation.kind].refused(operation.key, str(error) or type(error).__name__)
            else:
                if operation.kind == "pods" and operation.value is not None:
                    taken.append(operation)
            if self._pace.due():
                self._queue.taken()
                await self._pace.yield_to_loop()
        self._queue.taken()

    async def _compute(self) -> list[Change]:
        changes: list[Change] = []
        for step in self._graph.steps():
            if step is not None:
                changes.append(step)
            if self._pace.due():
                await self._pace.yield_to_loop()
        return changes

    async def _publish_all(self, steps: Iterable[Change | None]) -> None:
        part: list[Change] = []
        weight = 0
        for step in steps:
            if step is not None:
                part.append(step)
                weight += _weight(step)
                if weight >= WEIGHT:
                    self._send(part)
                    part, weight = [], 0
            if self._pace.due():
                self._send(part)
                part, weight = [], 0
                await self._pace.yield_to_loop()
        self._send(part)

    def _send(self, changes: list[Change]) -> None:
        if not changes:
            return
        self._publish(changes)
        for change in changes:
            self._uncounted[change.resource] += 1

    def _count_changes(self, seconds: float) -> None:
        sync_metrics.record_batch(self._uncounted, seconds)
        for resource, count in self._uncounted.items():
            CHANGES.labels(resource).inc(count)
        self._uncounted.clear()

    async def _report(self, pods: list[Operation]) -> None:
        """Report that the effects of these Pod updates are published."""
        for start in range(0, len(pods), SETTLED):
            if self._pace.due():
                await self._pace.yield_to_loop()
            self._settled(pods[start : start + SETTLED])


def _weight(change: Change) -> int:
    """Estimate the cost of publishing a change, including to Nodes that lose the object."""
    before = change.old.span if change.old is not None else None
    after = change.new.span if change.new is not None else None
    return 4 + max(len(before or ()), len(after or ()))

"""Measure how long antrea-controller's core (inputs, batch processor, computation, stores and streams,
without HTTP) blocks its event loop.

A *step* is one callback, or one run of a coroutine up to its next await. A *turn* is one event-loop
iteration, and thus the delay that a timer may see. Both are in CPU time, which excludes other processes.
Streams encode and join frames as for a client, then discard them. Used by benchmarks.computation.
"""

from __future__ import annotations

import asyncio
import gc
import json
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import msgspec

from benchmarks import common, shapes
from runtime import garbage

NODES = [f"Node-{number}" for number in range(shapes.NODES)]
EVENTS = [
    "first load",
    "1,000 nodes join at once",
    "a watch of everything joins",
    "a policy selects all pods",
    "100 JSON watches of its group join",
    "10 watches of it as a Table with objects join",
    "that policy is deleted",
    "a policy selects no namespace yet",
    "all namespaces enter its selector",
    "all namespaces leave it again",
    "1,000 nodes resume all of the history",
    "20,000 policies select the same pods",
    "one of these pods gets other labels",
    "all pods are listed again",
    "all pods are gone",
]
IDLE = 0.05  # CPU seconds without a step after which the loop counts as idle
MAX_SELECTED_PODS = 10  # by each of the 20,000 policies
Document = dict[str, Any]


class Clock:
    """Time every step of the running loop. It must be asyncio's, since uvloop cannot be instrumented."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._original = asyncio.events.Handle._run
        self._idle: asyncio.Future[None] | None = None
        self._collecting = 0.0  # seconds of garbage collection in the current step
        self.reset()

    def reset(self) -> None:
        self.steps: list[float] = []
        self.turn = 0.0
        self._longest = (0.0, "")
        self.begun = self.last = time.perf_counter()
        self._beat_at = self._step_at = time.thread_time()

    def start(self, *, turns: bool = True) -> None:
        """Start timing steps. ``turns`` also times iterations, which keeps an idle loop spinning."""
        original, beat, clock, cpu = self._original, self._beat, time.perf_counter, time.thread_time

        def run(handle: Any) -> None:
            begun, self._collecting = cpu(), 0.0
            original(handle)
            if handle._callback != beat:
                self._step_at = cpu()
                self.steps.append(self._step_at - begun)
                self.last = clock()
                if self.steps[-1] > self._longest[0]:
                    collector = self._collecting > self.steps[-1] / 2
                    self._longest = self.steps[-1], "garbage collection" if collector else _cause(handle)

        def collected(phase: str, _: object) -> None:
            self._collecting += cpu() if phase == "stop" else -cpu()

        gc.callbacks.append(collected)
        asyncio.events.Handle._run = run  # type: ignore[method-assign]
        if turns:
            self._loop.call_soon(beat)

    def _beat(self) -> None:
        now = time.thread_time()
        self.turn = max(self.turn, now - self._beat_at)
        self._beat_at = now
        if self._idle is not None and not self._idle.done() and now - self._step_at > IDLE:
            self._idle.set_result(None)
        self._loop.call_soon(self._beat)

    @property
    def cause(self) -> str:
        """The cause of the longest step since the last `reset`."""
        return self._longest[1]

    async def settled(self) -> dict[str, float]:
        """Wait until the loop is idle and return the measurements since the last `reset`."""
        self._idle = self._loop.create_future()
        async with common.waiting_for("the event loop to become idle"):
            await self._idle
        ordered = sorted(self.steps)
        return {
            "seconds": self.last - self.begun,
            "longest step ms": ordered[-1] * 1000,
            "p99 step ms": ordered[len(ordered) * 99 // 100] * 1000,
            "longest turn ms": self.turn * 1000,
        }


def _cause(handle: Any) -> str:
    """Return the name of the callback, or of the functions in which its task is suspended."""
    task = getattr(handle._callback, "__self__", None)
    if not isinstance(task, asyncio.Task):
        return str(getattr(handle._callback, "__qualname__", "a callback"))
    names = []
    waiting: Any = task.get_coro()
    while hasattr(waiting, "cr_await"):
        names.append(waiting.__name__)
        waiting = waiting.cr_await
    return " > ".join(
        [name for name in names if name not in ("sleep", "wait", "rest", "yield_to_loop", "_pause")][-2:]
    )


class Controller:
    """The controller's inputs, batch processor, computation, stores and watch streams."""

    def __init__(self) -> None:
        from apis.record import Media
        from apiserver.request import Form
        from apiserver.storage.selection import Selection
        from apiserver.stores import Stores
        from apiserver.watch.events import BodyEncoder, TransformEncoder
        from apiserver.watch.stream import Sender
        from apiserver.watch.watcher import Watcher
        from client.resources import NETWORK_POLICIES
        from computation.graph import Graph
        from controller.core.api.policies import AGENT_STORES
        from controller.core.informers import sources
        from controller.core.informers.batch_processor import BatchProcessor
        from controller.core.informers.markers import Markers
        from controller.core.informers.watches import Watches
        from controller.features.statistics.counters import Statistics

        self._encoder, self._watcher, self._sender = BodyEncoder, Watcher, Sender
        self._selection, self._media = Selection, Media
        self._table = lambda info: TransformEncoder(Form(transform="Table"), info, "", "Object")
        self.infos = {info.store: info for info in AGENT_STORES}
        self.stores = Stores()
        watches, graph = Watches(), Graph()
        sources.follow(watches, graph)
        self.inputs = watches.inputs
        markers = Markers(self.stores.mark, self.inputs["pods"].knows)
        watches.also(NETWORK_POLICIES, Statistics().kubernetes.seen)
        self.pump = BatchProcessor(
            graph,
            watches.queue,
            self.inputs,
            watches.applications,
            self._publish,
            markers.settled,
            self.stores.batch,
        )
        self.tasks: list[asyncio.Task[None]] = []
        self.sent = self.initial = 0

    def _publish(self, changes: Any) -> None:
        self.stores.publish(changes)

    def run(self) -> None:
        self.tasks.append(asyncio.create_task(self.pump.run()))

    async def write(self, data: bytes) -> None:
        self.sent += len(data)

    async def join(
        self, node: str, names: list[str], *, name: str = "", form: str = "", since: int | None = None
    ) -> None:
        """Serve one watch, filtered by node or by object name. Empty filters select everything."""
        watcher = self._watcher(self._selection(node=node, name=name), bookmarks=True, limit=1 << 20)
        infos = {name: self.infos[name] for name in names}
        if form == "Table":
            encoder = self._table(infos[names[0]])
        else:
            media = self._media.JSON if form == "JSON" else self._media.PROTOBUF
            encoder = self._encoder(media, infos, node, self.stores.frames)
        await self.stores.turn()
        snapshot = self.stores.watch(names, watcher.selection, since, watcher)
        sender = self._sender(self.stores, watcher, encoder, self.write)
        try:
            await sender.send_initial(snapshot, [encoder.bookmark(self.stores.version, True)])
            self.initial += 1
            await sender.send_changes()
        finally:
            self.stores.unwatch(watcher)

    def connect(self, watches: list[list[str]], since: int | None = None) -> None:
        """Open all nodes' watches at once. ``watches`` lists the store names of each watch."""
        for node in NODES[: shapes.node_count()]:
            for names in watches:
                self.tasks.append(asyncio.create_task(self.join(node, names, since=since)))

    def largest(self) -> str:
        """The name of the address group that has the most members."""
        items = self.stores.items("addressgroups")
        return max(items, key=lambda item: len(item[1].record.members()))[0][1]  # type: ignore[attr-defined]

    async def list(self, kind: str, pages: Any) -> None:
        """Feed in a Kubernetes list page by page, as a reflector does."""
        source = self.inputs[kind]
        await source.list_started()
        for page in pages:
            await source.list_page(page)
        await source.list_finished()

    async def event(self, kind: str, frames: list[Any]) -> None:
        """Feed in Kubernetes watch events, in batches the size of one socket read."""
        for start in range(0, len(frames), 64):
            await self.inputs[kind].events(frames[start : start + 64])
            await asyncio.sleep(0)  # the next read happens in another loop iteration


def events(type_: str, documents: list[Document]) -> list[Any]:
    from apis.envelope import WatchFrame

    return [WatchFrame(type_, json.dumps(document).encode()) for document in documents]


class _List(msgspec.Struct):
    items: list[msgspec.Raw]


def pages(directory: Path, kind: str) -> Any:
    for page in shapes.pages(directory, kind):
        yield msgspec.json.decode(page, type=_List).items


def documents(directory: Path, kind: str) -> list[Document]:
    return [json.loads(bytes(item)) for page in pages(directory, kind) for item in page]


def policy(namespace: str, peer: Document) -> Document:
    metadata = {"name": "wide", "namespace": namespace, "uid": "wide", "generation": 1}
    spec = {"podSelector": {}, "policyTypes": ["Ingress"], "ingress": [{"from": [peer]}]}
    return {"metadata": metadata, "spec": spec}


def all_but(namespace: str, app: str, labels: shapes.Labels | None = None) -> Document:
    selector = {
        "matchLabels": labels or {},
        "matchExpressions": [{"key": "app", "operator": "NotIn", "values": [app]}],
    }
    metadata = {"name": app, "namespace": namespace, "uid": app, "generation": 1}
    return {"metadata": metadata, "spec": {"podSelector": selector, "policyTypes": ["Ingress"]}}


def overlapping_policies(directory: Path, count: int) -> tuple[list[Document], Document]:
    """Return policies with distinct selectors for the same few Pods, and one of those Pods with new labels.

    In a large Namespace, they select only one application. Each policy has its own group, so selecting 1,000
    Pods would make 20,000 policies send about 25 million events to the Pods' nodes.
    """
    first_page = [json.loads(bytes(item)) for item in next(pages(directory, "pods"))]
    metadata = first_page[0]["metadata"]
    pods = sum(each["metadata"]["namespace"] == metadata["namespace"] for each in first_page)
    labels = metadata["labels"] if pods > MAX_SELECTED_PODS else {}
    metadata |= {"labels": labels | {"app": "another"}, "resourceVersion": "another"}
    return [all_but(metadata["namespace"], f"app-{number}", labels) for number in range(count)], first_page[0]


@asynccontextmanager
async def loaded(directory: Path) -> AsyncIterator[tuple[Controller, Clock, dict[str, float]]]:
    clock, controller = Clock(), Controller()
    garbage.configure_gc()
    clock.start()
    controller.run()
    clock.reset()
    await controller.list("nodes", ())
    for kind in shapes.KINDS:
        await controller.list(kind, pages(directory, kind))
    async with common.waiting_for("the first computation"):
        await controller.pump.synced.wait()
    first = await clock.settled()
    yield controller, clock, first
    await leave(controller.tasks)


async def leave(tasks: list[asyncio.Task[None]]) -> None:
    """Cancel the tasks. If one has failed, raise its exception, because its work was not measured."""
    for task in tasks:
        task.cancel()
    for result in await asyncio.gather(*tasks, return_exceptions=True):
        if isinstance(result, Exception):
            raise result


async def _steps(directory: Path) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = []
    namespaces = documents(directory, "namespaces")
    home = namespaces[0]["metadata"]["name"]
    everything = ["addressgroups", "appliedtogroups", "networkpolicies"]
    gc.collect()
    gc.freeze()
    async with loaded(directory) as (controller, clock, first):
        rows.append({"event": "first load", **first, "cause": clock.cause})

        async def measured(event: str, run: Callable[[], Awaitable[object]]) -> None:
            gc.collect()
            gc.freeze()
            await asyncio.sleep(0)  # keep earlier work out of the measured steps
            clock.reset()
            await run()
            rows.append({"event": event, **await clock.settled(), "cause": clock.cause})

        async def connect() -> None:
            controller.connect([everything])

        async def watch_all() -> None:
            for name in everything:
                controller.tasks.append(asyncio.create_task(controller.join("", [name])))

        def told(kind: str, type_: str, documents: list[Document]) -> Callable[[], Awaitable[object]]:
            frames = events(type_, documents)
            return lambda: controller.event(kind, frames)

        wide = policy(home, {"namespaceSelector": {}})
        team = policy(home, {"namespaceSelector": {"matchLabels": {"team": "a"}}})
        relabelled = [
            {"metadata": {**each["metadata"], "labels": {**each["metadata"]["labels"], "team": "a"}}}
            for each in namespaces
        ]
        await measured("1,000 nodes join at once", connect)
        kept = len(controller.tasks)
        await measured("a watch of everything joins", watch_all)
        await leave(controller.tasks[kept:])
        del controller.tasks[kept:]
        await measured("a policy selects all pods", told("networkpolicies", "ADDED", [wide]))
        largest = controller.largest()

        async def read(form: str, watches: int) -> None:
            for _ in range(watches):
                join = controller.join("", ["addressgroups"], name=largest, form=form)
                controller.tasks.append(asyncio.create_task(join))

        await measured("100 JSON watches of its group join", lambda: read("JSON", 100))
        await measured("10 watches of it as a Table with objects join", lambda: read("Table", 10))
        await leave(controller.tasks[kept:])
        del controller.tasks[kept:]
        for event, kind, type_, documents_ in (
            ("that policy is deleted", "networkpolicies", "DELETED", [wide]),
            ("a policy selects no namespace yet", "networkpolicies", "ADDED", [team]),
            ("all namespaces enter its selector", "namespaces", "MODIFIED", relabelled),
            ("all namespaces leave it again", "namespaces", "MODIFIED", namespaces),
        ):
            await measured(event, told(kind, type_, documents_))
        floor = controller.stores.history.floor

        async def resume() -> None:
            controller.connect([everything], since=floor)

        await measured("1,000 nodes resume all of the history", resume)
        await leave(controller.tasks[kept:])
        del controller.tasks[kept:]
        crowd, pod = overlapping_policies(directory, common.size(20_000, smoke=20))
        await measured("20,000 policies select the same pods", told("networkpolicies", "ADDED", crowd))
        await measured("one of these pods gets other labels", told("pods", "MODIFIED", [pod]))
        await measured("all pods are listed again", lambda: controller.list("pods", pages(directory, "pods")))
        await measured("all pods are gone", lambda: controller.list("pods", ()))
    assert [row["event"] for row in rows] == EVENTS
    return rows


def memory(field: str) -> float:
    """Return a field of /proc/self/status in MB."""
    for line in Path("/proc/self/status").read_text().splitlines():
        if line.startswith(field):
            return int(line.split()[1]) / 1024
    raise RuntimeError(f"/proc/self/status has no {field}")


async def _connect(directory: Path) -> dict[str, Any]:
    async with loaded(directory) as (controller, clock, _):
        before = memory("VmRSS:")
        clock.reset()
        controller.connect([["addressgroups"], ["appliedtogroups"], ["networkpolicies"]])
        result = await clock.settled()
        assert controller.initial == 3 * shapes.node_count()
        return {**result, "sent MB": controller.sent / 1e6, "growth MB": memory("VmHWM:") - before}


def measure_steps(directory: Path) -> dict[str, Any]:
    return {"rows": asyncio.run(_steps(directory))}


def measure_connect(directory: Path) -> dict[str, Any]:
    return asyncio.run(_connect(directory))

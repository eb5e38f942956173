"""A Kubernetes API and replicas of the controller in which a test says what arrives when."""

from __future__ import annotations

import asyncio
import itertools
from collections import deque
from dataclasses import dataclass, replace
from typing import Any

import msgspec

from apis.antrea.policies import AntreaPolicy, PolicyStatus
from apis.controlplane.records import NativePolicyRecord, Source
from apis.kubernetes.enforcement import AUDIT, PolicyAnnotations, PolicyMeta
from apis.record import Change
from client.errors import ApiError
from controller.core.status.realization import Realization
from controller.core.status.writer import Statuses
from controller.features.antreapolicy.status.outcomes import Outcomes

NODES = frozenset({"n1", "n2"})
LONG = 200.0  # seconds: longer than every pause between two attempts


@dataclass(frozen=True)
class Stored:
    uid: str
    version: int
    generation: int  # its hundreds tell which object it is
    staged: bool = False
    status: PolicyStatus | None = None
    open_connections: str | None = None

    @property
    def signed(self) -> int:
        return -self.generation if self.staged else self.generation


@dataclass(eq=False)
class Request:
    name: str
    body: Any
    answer: asyncio.Future[bytes]
    outcome: bytes | Exception | None = None


class Api:
    """``prompt``: it answers by itself; else requests wait in ``requests``."""

    def __init__(self) -> None:
        self.objects: dict[str, Stored] = {}
        self.watches: list[deque[tuple[str, Stored | None]]] = []
        self.requests: list[Request] = []
        self.asked: list[str] = []
        self.misplaced: list[Any] = []  # statuses that were about another object than they were written to
        self.refusing: dict[str, Exception] = {}
        self.prompt = False
        self._numbers = itertools.count(1)

    def create(self, name: str) -> None:
        number = next(self._numbers)
        self._put(name, Stored(f"uid-{number:04}", number, 100 * number))

    def edit(self, name: str, **fields: Any) -> None:
        self._put(name, replace(self.objects[name], version=next(self._numbers), **fields))

    def delete(self, name: str) -> None:
        self._put(name, None)

    def _put(self, name: str, stored: Stored | None) -> None:
        if stored is None:
            del self.objects[name]
        else:
            self.objects[name] = stored
        for watch in self.watches:
            watch.append((name, stored))

    async def patch(self, path: str, body: Any) -> bytes:
        request = Request(path.split("/")[-2], body, asyncio.get_running_loop().create_future())
        self.asked.append(request.name)
        self.requests.append(request)
        if self.prompt:
            asyncio.get_running_loop().call_later(0.001, self.answer, request)
        return await request.answer

    def handle(self, request: Request) -> None:
        if request.outcome is not None:
            return
        stored = self.objects.get(request.name)
        version = request.body.get("metadata", {}).get("resourceVersion")
        if request.name in self.refusing:
            request.outcome = self.refusing[request.name]
        elif stored is None:
            request.outcome = ApiError(404, "NotFound", "not found")
        elif version not in (None, str(stored.version)):
            request.outcome = ApiError(409, "Conflict", "the object has been modified")
        else:
            status = msgspec.convert(request.body["status"], PolicyStatus)
            staged = any(each.type == "Staged" for each in status.conditions or ())
            if status.observed_generation // 100 != stored.generation // 100 or staged != stored.staged:
                self.misplaced.append((stored, status))
            if status != stored.status:
                self.edit(request.name, status=status)
            now = str(self.objects[request.name].version)
            request.outcome = msgspec.json.encode({"metadata": {"resourceVersion": now}})

    def answer(self, request: Request, instead: Exception | None = None) -> None:
        """``instead``: whether or not it has been handled."""
        if instead is None:
            self.handle(request)
        self.requests.remove(request)
        outcome = instead or request.outcome
        if request.answer.done():
            return
        if isinstance(outcome, bytes):
            request.answer.set_result(outcome)
        elif outcome is not None:
            request.answer.set_exception(outcome)


class Replica:
    """As in the pump, a batch is taken whole and then published, with pauses."""

    def __init__(self, api: Api) -> None:
        self.watch: deque[tuple[str, Stored | None]] = deque()
        api.watches.append(self.watch)
        self.statuses = Statuses(api)
        self.realization = Realization()
        self.outcomes = Outcomes(self.statuses, self.realization)
        self.realization.reported = self.outcomes.reported
        self.records: dict[str, NativePolicyRecord] = {}  # that are published
        self.unpublished: list[Change] = []
        self._heard: dict[str, Stored] = {}
        self._writing: asyncio.Task[None] | None = None

    def take(self, most: int | None = None, listed: bool = False) -> None:
        """``listed``: of each name only the last state."""
        self.publish()
        events = [self.watch.popleft() for _ in range(min(most or len(self.watch), len(self.watch)))]
        for name, stored in dict(events).items() if listed else events:
            if stored is None:
                self._heard.pop(name, None)
                self.outcomes.policy_seen(("", name), None)
                continue
            self._heard[name] = stored
            annotations = PolicyAnnotations(AUDIT if stored.staged else None, stored.open_connections)
            meta = PolicyMeta(name, "", stored.uid, str(stored.version), stored.generation, None, annotations)
            self.outcomes.policy_seen(("", name), AntreaPolicy(meta, status=stored.status))
        for name, stored in self._heard.items():
            old = self.records.get(stored.uid)
            if old is None or old.generation != stored.signed:
                source = Source("AntreaClusterNetworkPolicy", "", name)
                new = NativePolicyRecord(stored.uid, stored.signed, NODES, b"", 0, source=source)
                self.unpublished.append(Change("networkpolicies", old, new))
        there = {stored.uid for stored in self._heard.values()}
        for uid, old in self.records.items():
            if uid not in there:
                self.unpublished.append(Change("networkpolicies", old, None))

    def publish(self, most: int | None = None) -> None:
        changes = self.unpublished[:most]
        del self.unpublished[:most]
        for change in changes:
            if isinstance(change.new, NativePolicyRecord):
                self.records[change.new.uid] = change.new
            else:
                del self.records[change.key[1]]
        self.realization.published(changes)
        self.outcomes.published(changes)

    def catch_up(self) -> None:
        self.take()
        self.publish()

    def report(self, uid: str, node: str, failure: str = "") -> None:
        self.realization.note(uid, node, self.records[uid].generation, bool(failure), failure)

    @property
    def leads(self) -> bool:
        return self._writing is not None

    def lead(self) -> None:
        self._writing = asyncio.create_task(self.statuses.run())

    async def resign(self) -> None:
        """Raises what the writer has died of."""
        assert self._writing is not None
        writing, self._writing = self._writing, None
        writing.cancel()
        await asyncio.wait([writing])
        if not writing.cancelled():
            writing.result()

    def remembers(self, word: str) -> bool:
        return word in repr([vars(each) for each in (self.statuses, self.outcomes, self.realization)])


async def calm_down(api: Api, *replicas: Replica) -> None:
    """Everything arrives, until nothing has been asked for a long time."""
    api.prompt = True
    for request in list(api.requests):
        api.answer(request)
    for _ in range(10):
        asked = len(api.asked)
        for replica in replicas:
            replica.catch_up()
        await asyncio.sleep(LONG)
        if len(api.asked) == asked:
            return
    raise AssertionError(f"the writing has no end: {api.asked[-5:]}")

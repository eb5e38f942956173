"""The status of custom resources, written to the Kubernetes API when it is not what it should be.

Who knows what it should be says that something has changed (`due`); it is asked only when its turn comes, so
that a thousand reports about one policy are a few writes. What the objects carry already comes with their
watch (`seen`): after a restart nothing is written that is there. Of several replicas one writes; the others
note what is due, in case that they are next. Each write names the version that it is based on: what a leader
sent off before it was replaced changes nothing that its successor has written.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec

from apis.kubernetes.meta import Condition
from apiserver.pace import Pace
from client.errors import ApiError, ConnectionFailed
from client.resources import Resource
from client.rest import RestClient
from controller.api.written import now_text
from runtime import log
from runtime.backoff import Backoff

logger = log.get("controller.statuses")

CALM = 0.1  # seconds from the start of one round to that of the next, at least: changes come in groups


class Target(NamedTuple):
    """An object whose status is kept."""

    resource: Resource
    namespace: str
    name: str


class _Meta(msgspec.Struct, rename="camel"):
    resource_version: str = ""


class _Written(msgspec.Struct):
    metadata: _Meta = msgspec.field(default_factory=_Meta)


Status = Any  # a struct, with ``conditions`` or without
Compute = Callable[[], Status | None]  # None: nothing is to be written


class Statuses:
    """``written`` is called after each write. Only objects that have been `seen` are written to."""

    def __init__(self, client: RestClient, written: Callable[[], None] = lambda: None) -> None:
        self._client = client
        self._written = written
        self._present: dict[Target, Status] = {}
        self._versions: dict[Target, str] = {}
        self._due: dict[Target, Compute] = {}
        self._outdated: dict[Target, Compute] = {}  # due once a newer version has been seen
        self._refused: dict[Target, Compute] = {}  # due after a while, in which the others go on
        self._wake = asyncio.Event()
        self._outage = Backoff(initial=0.5, maximum=60)
        self._complaint = ""

    def due(self, target: Target, compute: Compute) -> None:
        """The status of the object may have to be another."""
        self._due[target] = compute
        self._wake.set()

    def forget(self, target: Target) -> None:
        """There is no such object any more."""
        for known in (self._present, self._versions, self._due, self._outdated, self._refused):
            known.pop(target, None)

    def seen(self, target: Target, status: Status | None, version: str) -> None:
        """What the object carries. Somebody else may have written that: say what is `due` as well."""
        self._versions[target] = version
        if target in self._outdated:
            self._due.setdefault(target, self._outdated.pop(target))
            self._wake.set()
        if status is None:
            self._present.pop(target, None)
        else:
            self._present[target] = status

    def present(self, target: Target) -> Status | None:
        return self._present.get(target)

    async def run(self) -> None:
        """Never returns; cancel it. It may be run again."""
        now = asyncio.get_running_loop().time
        refusals = Backoff(initial=0.5, maximum=60)
        again: float | None = None  # when those that were refused have their next turn
        self._outage.reset()
        while True:
            if not self._refused:
                again = None
                refusals.reset()
            elif again is None:
                again = now() + refusals.next()
            if not self._due:
                self._wake.clear()
                with suppress(TimeoutError):
                    async with asyncio.timeout_at(again):
                        await self._wake.wait()
            began = now()
            if again is not None and began >= again:
                again = None
                self._due = self._refused | self._due
            await self._round()
            await asyncio.sleep(began + CALM - now())

    async def _round(self) -> None:
        """One turn for each that is due now: one that is due again and again keeps no other waiting."""
        pace, complained = Pace(), False
        for target in list(self._due):
            if pace.due():
                await pace.rest()
            compute = self._due.pop(target, None)
            if compute is None:
                continue
            self._outdated.pop(target, None)
            self._refused.pop(target, None)
            try:
                await self._settle(target, compute)
            except (ApiError, ConnectionFailed) as error:
                code = error.status if isinstance(error, ApiError) else 503
                # 404: the watch is about to say that it has gone, or a server that starts lacks the kind.
                if code != 404 and not complained:
                    complained = True
                    self._complain(target, error)
                if code < 500 and code not in (401, 429):
                    self._keep(self._refused, target, compute)
                    continue
                self._keep(self._due, target, compute)  # the others would fare no better
                await self._outage.wait()
                return
            except BaseException:  # cancelled, mostly: it is due when this replica leads again
                self._keep(self._due, target, compute)
                raise
        self._outage.reset()
        if not self._refused:
            self._complaint = ""

    def _keep(self, place: dict[Target, Compute], target: Target, compute: Compute) -> None:
        """Unless the object has gone meanwhile, or something newer is due."""
        if target in self._versions and target not in self._due:
            place[target] = compute

    def _complain(self, target: Target, error: Exception) -> None:
        if str(error) != self._complaint:
            logger.warning("Cannot write the status of %s: %s", "/".join(filter(None, target[1:])), error)
        self._complaint = str(error)

    async def _settle(self, target: Target, compute: Compute) -> None:
        version = self._versions.get(target)
        if version is None:
            return
        status, present = compute(), self._present.get(target)
        if status is None or (present is not None and _content(status) == _content(present)):
            return
        status = _dated(status, present)
        path = target.resource.path(target.name, target.namespace, "status")
        document = {"metadata": {"resourceVersion": version}, "status": msgspec.to_builtins(status)}
        try:
            body = await self._client.patch(path, document)
        except ApiError as error:
            if error.status != 409:
                raise
            self._keep(
                self._outdated if self._versions.get(target) == version else self._due, target, compute
            )
            return
        if self._versions.get(target) == version:  # else the watch may know something later than the answer
            self._versions[target] = msgspec.json.decode(body, type=_Written).metadata.resource_version
            self._present[target] = status
        self._outage.reset()
        self._written()


def _content(status: Status) -> Any:
    """All but the times."""
    if not hasattr(status, "conditions"):
        return status
    return msgspec.structs.replace(status, conditions=tuple(map(_undated, status.conditions or ())))


def _undated(condition: Condition) -> Condition:
    return msgspec.structs.replace(condition, last_transition_time=None)


def _dated(status: Status, present: Status | None) -> Status:
    """Conditions that are as they were keep their time."""
    if not hasattr(status, "conditions"):
        return status
    before = {each.type: each for each in getattr(present, "conditions", None) or ()}

    def dated(condition: Condition) -> Condition:
        old = before.get(condition.type)
        same = old is not None and _undated(old) == _undated(condition)
        time = old.last_transition_time if old is not None and same else None
        return msgspec.structs.replace(condition, last_transition_time=time or now_text())

    return msgspec.structs.replace(status, conditions=tuple(map(dated, status.conditions or ())))


def condition(kind: str, holds: bool, reason: str = "", message: str = "") -> Condition:
    return Condition(kind, "True" if holds else "False", None, reason, message)

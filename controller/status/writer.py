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
from typing import Any, NamedTuple

import msgspec

from apis.kubernetes.meta import Condition
from client.errors import ApiError, ConnectionFailed
from client.resources import Resource
from client.rest import RestClient
from controller.api.written import now_text
from runtime import log
from runtime.backoff import Backoff

logger = log.get("controller.statuses")

CALM = 0.1  # seconds between two rounds: changes come in groups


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
    """``written`` is called after each write."""

    def __init__(self, client: RestClient, written: Callable[[], None] = lambda: None) -> None:
        self._client = client
        self._written = written
        self._present: dict[Target, Status] = {}
        self._versions: dict[Target, str] = {}
        self._due: dict[Target, Compute] = {}
        self._refused: dict[Target, Compute] = {}  # due once a newer version has been seen
        self._wake = asyncio.Event()

    def due(self, target: Target, compute: Compute) -> None:
        """The status of the object may have to be another."""
        self._due[target] = compute
        self._wake.set()

    def forget(self, target: Target) -> None:
        """There is no such object any more."""
        for known in (self._due, self._refused, self._versions):
            known.pop(target, None)

    def seen(self, target: Target, status: Status | None, version: str = "") -> None:
        """What the object carries, None also where there is no such object."""
        if version:
            self._versions[target] = version
        if target in self._refused:
            self.due(target, self._refused.pop(target))
        if status is None:
            self._present.pop(target, None)
        else:
            self._present[target] = status

    def present(self, target: Target) -> Status | None:
        return self._present.get(target)

    async def run(self) -> None:
        """Never returns; cancel it. It may be run again."""
        backoff = Backoff(initial=0.5, maximum=60)
        complaint = ""
        if self._due:
            self._wake.set()
        while True:
            await self._wake.wait()
            self._wake.clear()
            try:
                while self._due:
                    target = next(iter(self._due))
                    await self._settle(target, self._due[target])
                backoff.reset()
                complaint = ""
                await asyncio.sleep(CALM)
            except (ApiError, ConnectionFailed) as error:
                if str(error) != complaint:
                    logger.warning(
                        "Cannot write the status of %s: %s", "/".join(filter(None, target[1:])), error
                    )
                complaint = str(error)
                self._due[target] = self._due.pop(target)  # the others come first
                self._wake.set()
                await backoff.wait()

    async def _settle(self, target: Target, compute: Compute) -> None:
        status, present = compute(), self._present.get(target)
        if status is not None and (present is None or _content(status) != _content(present)):
            status = _dated(status, present)
            path = target.resource.path(target.name, target.namespace, "status")
            version = self._versions.get(target)
            metadata = {"metadata": {"resourceVersion": version}} if version else {}
            try:
                document = msgspec.to_builtins(status)
                body = await self._client.patch(path, {**metadata, "status": document})
            except ApiError as error:
                if error.status == 409:
                    if self._versions.get(target) == version and self._due.get(target) is compute:
                        self._refused[target] = self._due.pop(target)
                    return  # else the newer version has been seen meanwhile
                if error.status != 404:  # it has gone meanwhile
                    raise
            else:
                self._present[target] = status
                if version and self._versions.get(target) == version:  # else the watch may know a later one
                    self._versions[target] = msgspec.json.decode(
                        body, type=_Written
                    ).metadata.resource_version
                self._written()
        if self._due.get(target) is compute:  # nothing new since
            del self._due[target]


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

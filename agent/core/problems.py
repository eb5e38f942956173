"""Report lasting problems of API objects as Warning Events."""

from __future__ import annotations

from collections.abc import Set
from typing import NamedTuple

from client.errors import ApiError, ConnectionFailed
from client.events import Subject, event
from client.rest import RestClient
from runtime import log
from runtime.workqueue import WorkQueue

logger = log.get(__name__)

REPEAT = 1800.0  # seconds; Kubernetes deletes Events after an hour
MAX_NOTE = 1024  # bytes


class Problem(NamedTuple):
    """A problem of the object ``name``. Each new note causes an Event, so it should not name Pods."""

    name: str  # NAME, or NAMESPACE/NAME
    uid: str
    reason: str
    note: str


class ProblemReporter:
    """Writes an Event when a problem appears, and repeats it while the problem lasts."""

    def __init__(self, kube: RestClient, node: str, name: str, api_version: str, kind: str) -> None:
        """Create a reporter for objects of one kind. ``name`` names its work queue."""
        self._api_version, self._kind = api_version, kind
        self._kube = kube
        self._node = node
        self._problems: Set[Problem] = frozenset()
        self._queue = WorkQueue(
            self._write, name=name, expected=(ApiError, ConnectionFailed), workers=1,
            resync=REPEAT, cooldown=0.2,
        )  # fmt: skip

    async def run(self) -> None:
        await self._queue.run()

    def update(self, problems: Set[Problem]) -> None:
        """Replace the current problems."""
        before, self._problems = self._problems, problems
        for problem in before - problems:
            self._queue.discard(problem)
        for problem in problems - before:
            logger.warning("%s %s: %s", self._kind, problem.name, problem.note)
            self._queue.add(problem)

    async def _write(self, problem: Problem) -> None:
        namespace, _, name = problem.name.rpartition("/")
        subject = Subject(self._api_version, self._kind, name, problem.uid, namespace)
        note = problem.note.encode()[:MAX_NOTE].decode(errors="ignore")
        body = event(subject, "antrea-agent", self._node, "Realize", problem.reason, note, "Warning")
        await self._kube.create(subject.path, body)

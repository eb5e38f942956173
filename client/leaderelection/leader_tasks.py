"""Run the leader-only tasks, which write to the Kubernetes API."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Mapping
from typing import Any, Final

from client.endpoint import Endpoint
from client.errors import ConnectionFailed
from client.leaderelection.lease import Leadership
from client.rest import Response, RestClient
from runtime.tasks import Supervisor

GRACE: Final = 1.0  # seconds for in-flight writes at shutdown

Work = Callable[[], Coroutine[Any, Any, object]]


class LeadersClient(RestClient):
    """A client that writes only while this replica's Lease is certain to be valid.

    A paused or partitioned process may not know that it was replaced. Its writes fail, as does any write that
    outlasts the Lease.
    """

    def __init__(self, endpoint: Endpoint, user_agent: str, leadership: Leadership) -> None:
        super().__init__(endpoint, user_agent)
        self._leadership = leadership
        self._writing: set[asyncio.Task[Response]] = set()

    async def request(self, method: str, path: str, **options: Any) -> Response:
        if method == "GET":
            return await super().request(method, path, **options)
        task: asyncio.Task[Response] | None = None
        while task is None or not task.done():
            left = self._leadership.left()  # extended by each renewal
            if not left:
                if task is not None:
                    task.cancel()
                raise ConnectionFailed(f"{path} is not written: this replica does not lead for certain")
            if task is None:
                task = asyncio.create_task(super().request(method, path, **options))
                self._writing.add(task)
                task.add_done_callback(self._written)
            await asyncio.wait((task,), timeout=left)
        return task.result()

    def _written(self, task: asyncio.Task[Response]) -> None:
        self._writing.discard(task)
        if not task.cancelled():
            task.exception()  # mark it as retrieved; the caller may be gone

    async def settle(self) -> None:
        """Wait for in-flight writes while the Lease is still valid, then cancel the rest.

        The next leader can then see all of this leader's writes.
        """
        if self._writing:
            await asyncio.wait(self._writing, timeout=min(GRACE, self._leadership.left()))
        for task in list(self._writing):
            task.cancel()


class LeaderTasks:
    """Runs the named tasks in ``work`` while this replica leads. They write through ``client``."""

    def __init__(self, leadership: Leadership, client: LeadersClient, work: Mapping[str, Work]) -> None:
        self._leadership = leadership
        self._client = client
        self._work = work

    async def run(self) -> None:
        """Start and stop the tasks as leadership changes, until cancelled."""
        while True:
            await self._leadership.until(True)
            team = Supervisor("leader")
            try:
                for name, work in self._work.items():
                    team.start(name, work)
                await self._leadership.until(False)
            finally:
                await team.close()
                await self._client.settle()

"""Supervise background tasks, so that none leaks or fails silently.

A ``Supervisor`` logs each crash and then applies the task's policy:

    RESTART  call the factory again after a jittered backoff
    END      stop the process, which cannot work without this task
    REPORT   do nothing more (for one-shot tasks)

A task that keeps crashing is reported to `runtime.health`.

A signal or a crashed END task calls ``request_stop``. ``close`` then cancels all tasks, newest first, and
runs the closers.
"""

from __future__ import annotations

import asyncio
import enum
import math
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from typing import Any

from runtime import health, log, metrics
from runtime.backoff import Backoff
from runtime.loopclock import loop_time
from runtime.timeouts import wait_for

logger = log.get("runtime.tasks")


class OnCrash(enum.Enum):
    RESTART = "restart"
    END = "end"
    REPORT = "report"


class _Crashes:
    """A series of crashes of one task, which ends after ``health.LASTING`` seconds without another."""

    def __init__(self, task: str) -> None:
        self._task = task
        self._first = self._last = -math.inf
        self._error = ""

    def record(self, error: Exception) -> None:
        now = loop_time()
        if now - self._last > health.LASTING:
            self._first = now
        self._last, self._error = now, f"{type(error).__name__}: {error}".rstrip(".: ")

    def findings(self) -> Iterator[health.Finding]:
        if loop_time() - self._last <= health.LASTING <= self._last - self._first:
            yield health.Finding(self._task, f"The task {self._task} keeps crashing: {self._error}.")


class Supervisor:
    """Owns the tasks of a process, or of one part of it (``child``)."""

    def __init__(self, name: str = "") -> None:
        self.name = name
        self.failed: BaseException | None = None  # what an END task raised; the process exits with status 1
        self.restarts = False  # whether the process runs its command again after closing
        self._tasks: dict[asyncio.Task[None], str] = {}
        self._closers: list[tuple[str, Callable[[], Awaitable[object]]]] = []
        self._stop = asyncio.Event()
        self._children: list[Supervisor] = []
        self._extra_grace: Callable[[], float] = lambda: 0.0

    def start(
        self,
        name: str,
        factory: Callable[[], Coroutine[Any, Any, object]],
        on_crash: OnCrash = OnCrash.RESTART,
        backoff: Backoff | None = None,
    ) -> asyncio.Task[None]:
        """Start a supervised task. A restart calls the factory again; a task that returns is not
        restarted.
        """
        full_name = f"{self.name}/{name}" if self.name else name
        task = asyncio.create_task(self._watch(full_name, factory, on_crash, backoff), name=full_name)
        self._tasks[task] = full_name
        task.add_done_callback(lambda done: self._tasks.pop(done, None))
        return task

    async def _watch(
        self,
        name: str,
        factory: Callable[[], Coroutine[Any, Any, object]],
        on_crash: OnCrash,
        backoff: Backoff | None,
    ) -> None:
        backoff = backoff or Backoff(initial=0.2, maximum=30, reset_after=60)
        crashes = _Crashes(name)
        with health.reporting(crashes.findings):
            while True:
                try:
                    await factory()
                    return
                except Exception as error:
                    if not self._restarts_after(name, error, on_crash):
                        return
                    crashes.record(error)
                    delay = backoff.next()
                    logger.error(
                        "The task %s crashed and is restarted in %.1f s", name, delay, exc_info=error
                    )
                await asyncio.sleep(delay)

    def _restarts_after(self, name: str, error: Exception, on_crash: OnCrash) -> bool:
        metrics.TASK_CRASHES.labels(name).inc()
        if on_crash is OnCrash.END:
            logger.critical(
                "The task %s crashed and the process cannot go on without it", name, exc_info=error
            )
            self.failed = self.failed or error
            self.request_stop()
        elif on_crash is OnCrash.REPORT:
            logger.error("The task %s crashed", name, exc_info=error)
        return on_crash is OnCrash.RESTART

    def on_close(self, name: str, closer: Callable[[], Awaitable[object]]) -> None:
        """Run ``closer`` when the supervisor closes, after the tasks were cancelled, the last added first."""
        self._closers.append((name, closer))

    def child(self, name: str, extra_grace: Callable[[], float] = lambda: 0.0) -> Supervisor:
        """Create a supervisor that closes with this one. A crash of its END tasks stops both.

        It may take ``extra_grace()`` seconds to close before it uses up this supervisor's grace period.
        """
        child = Supervisor(f"{self.name}/{name}" if self.name else name)
        child._extra_grace = extra_grace
        child._stop = self._stop
        self._children.append(child)
        return child

    @property
    def extra_grace(self) -> float:
        """The seconds by which closing now may exceed the grace period."""
        return self._extra_grace() + sum(child.extra_grace for child in self._children)

    def request_stop(self) -> None:
        self._stop.set()

    def request_restart(self) -> None:
        """Stop, and then start the program again. Call this on the process's root supervisor."""
        if not self.stopping:
            self.restarts = True
            self.request_stop()

    @property
    def stopping(self) -> bool:
        return self._stop.is_set()

    async def wait_for_stop(self) -> None:
        await self._stop.wait()

    async def close(self, grace: float = 4.0) -> None:
        """Cancel all tasks and run the closers, each bounded by what is left of ``grace`` seconds."""
        self._stop.set()
        loop = asyncio.get_running_loop()
        deadline = loop.time() + grace
        for child in reversed(self._children):
            started, extra = loop.time(), child.extra_grace
            await child.close(max(0.1, deadline - started) + extra)
            deadline += min(extra, loop.time() - started)
            self.failed = self.failed or child.failed
        tasks = list(self._tasks)
        for task in reversed(tasks):
            task.cancel()
        if tasks:
            _, pending = await asyncio.wait(tasks, timeout=max(0.1, (deadline - loop.time()) / 2))
            for task in pending:
                logger.warning("The task %s did not stop after it was cancelled", task.get_name())
        for name, closer in reversed(self._closers):
            try:
                await wait_for(closer(), max(0.1, deadline - loop.time()))
            except TimeoutError:
                logger.warning("Closing %s timed out", name)
            except Exception as error:
                logger.error("Closing %s failed", name, exc_info=error)
        self._closers.clear()
        self._children.clear()

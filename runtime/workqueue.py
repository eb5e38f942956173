"""The reconcile loop of the agent and the controller.

    queue = WorkQueue(reconcile, name="egress-status", expected=(ApiError,))
    queue.add("a")      # reconcile("a") runs once, however often "a" is added until then
    await queue.run()   # until it is cancelled

A key that is added while it is being reconciled is reconciled again afterwards, never twice at a time. So
``reconcile`` needs to read only the current state. A key that fails is retried with back-off, and is
reported to `runtime.health` if it still fails a minute later. `ReconcileLoop` is the same loop for a
component that reconciles all of its state at once.
"""

from __future__ import annotations

import asyncio
import copy
import logging
import math
import time
from collections.abc import Awaitable, Callable, Hashable, Iterator
from typing import Generic, NamedTuple, TypeVar

from runtime import health, log, metrics
from runtime.backoff import Backoff
from runtime.health import Finding, Severity
from runtime.loopclock import loop_time

logger = log.get(__name__)

Key = TypeVar("Key", bound=Hashable)

QUEUE_LENGTH = metrics.gauge(
    "antrea_reconcile_queue_length",
    "Objects that are ready to be reconciled. It is 0 or 1 for a reconciler that handles all of its "
    "objects in one pass.",
    "name",
)
DURATION = metrics.histogram(
    "antrea_reconcile_duration_seconds",
    "Duration of one reconciliation, by the reconciler's name.",
    "name",
    buckets=(0.001, 0.01, 0.1, 1, 10),
)
ERRORS = metrics.counter(
    "antrea_reconcile_errors_total", "Failed reconciliations, by the reconciler's name.", "name"
)


class Retry(Exception):
    """Raised by a reconciler that has reported its own failure. The failure is counted but not logged again.

    ``after``: seconds until the retry, in place of the back-off. ``cause`` is the reason in a health finding;
    the default is the exception from which this one is raised.
    """

    def __init__(self, after: float | None = None, *, cause: str = "") -> None:
        super().__init__(cause)
        self.after = after


class _Failure(NamedTuple):
    backoff: Backoff
    since: float
    logged: str = ""  # the last error that the queue has logged
    lasting: str = ""  # the last error, once the key has failed for ``health.LASTING``


def _describe(error: BaseException) -> str:
    if isinstance(error, Retry) and not str(error):
        return _describe(error.__cause__) if error.__cause__ else "the log has the reason"
    return str(error) or type(error).__name__


def _default_backoff() -> Backoff:
    return Backoff(initial=0.5, maximum=60)


class WorkQueue(Generic[Key]):
    """Calls ``settle(key)`` for each key that is added.

    ``name`` labels the metrics and log lines. An ``expected`` exception is passed to ``complain``, or logged
    at ``log_level`` unless it repeats the key's last error. Any other exception is logged with its traceback.
    Either way the key is retried, after a delay from the back-off that ``patience`` returns.

    ``resync``: seconds after a success until the key is reconciled again, up to `discard`. A worker waits
    ``debounce`` seconds before each reconciliation, to batch changes, and ``cooldown`` seconds after it, to
    limit the rate. A reconciler may change these two attributes.

    ``severity`` and ``remedy`` are those of the health finding for a lasting failure. The default is a
    warning, because one user's object must not make the cluster unhealthy. Pass None if the reconciler
    reports a finding or a condition itself.
    """

    def __init__(
        self,
        settle: Callable[[Key], Awaitable[None]],
        *,
        name: str = "unnamed",
        expected: tuple[type[Exception], ...] = (),
        complain: Callable[[Key, Exception], None] | None = None,
        workers: int = 4,
        patience: Callable[[], Backoff] = _default_backoff,
        resync: float | None = None,
        debounce: float = 0.0,
        cooldown: float = 0.0,
        log_level: int = logging.WARNING,
        severity: Severity | None = Severity.WARNING,
        remedy: str = "",
    ) -> None:
        self._reconcile = settle
        self._name = name
        self._expected = expected
        self._on_error = complain
        self._workers = workers
        self._new_backoff = patience
        self._resync = resync
        self.debounce = debounce
        self.cooldown = cooldown
        self._log_level = log_level
        self._severity, self._remedy = severity, remedy
        self._due: dict[Key, None] = {}  # in the order of arrival
        self._busy: set[Key] = set()
        self._again: dict[Key, bool] = {}  # busy keys that were added again; True: skip the back-off
        self._discarded: set[Key] = set()  # busy keys that need no retry or resync
        self._failing: dict[Key, _Failure] = {}
        self._timers: dict[Key, asyncio.TimerHandle] = {}
        self._idle: list[asyncio.Future[None]] = []  # one for each waiting worker

    def add(self, key: Key) -> None:
        """Queue the key now, even if it is waiting for a retry."""
        self._cancel_timer(key)
        if key in self._busy:
            self._again[key] = True
        else:
            self._due[key] = None
            if self._idle and not (worker := self._idle.pop()).cancelled():
                worker.set_result(None)

    def add_unless_waiting(self, key: Key) -> None:
        """Queue the key unless it is waiting for a retry, so that frequent changes do not bypass the
        back-off.
        """
        if key in self._busy:
            self._again.setdefault(key, False)
        elif key not in self._failing:
            self.add(key)

    def add_after(self, key: Key, delay: float) -> None:
        """Queue the key in ``delay`` seconds, unless it is queued earlier."""
        loop, timer = asyncio.get_running_loop(), self._timers.get(key)
        if timer is None or loop.time() + delay < timer.when():
            self._cancel_timer(key)
            # uvloop returns a handle without when() for a delay that rounds to zero milliseconds.
            self._timers[key] = loop.call_later(max(delay, 0.001), self.add, key)

    def discard(self, key: Key) -> None:
        """Cancel the key's retries and resyncs."""
        self._cancel_timer(key)
        self._failing.pop(key, None)
        if key in self._busy:
            self._discarded.add(key)

    def _cancel_timer(self, key: Key) -> None:
        if (timer := self._timers.pop(key, None)) is not None:
            timer.cancel()

    async def run(self) -> None:
        """Run until cancelled. Keys that are unfinished then are queued for the next run."""
        QUEUE_LENGTH.labels(self._name).set_function(self._due.__len__)
        try:
            with health.reporting(self._findings):
                if self._workers == 1:
                    await self._work()
                else:
                    async with asyncio.TaskGroup() as group:
                        for _ in range(self._workers):
                            group.create_task(self._work())
        finally:
            QUEUE_LENGTH.labels(self._name).set_function(lambda: 0)  # a former leader has no backlog
            unfinished = [*self._busy, *self._timers]
            for keys in (self._busy, self._again, self._discarded, self._failing, self._idle):
                keys.clear()
            for key in unfinished:
                self.add(key)

    async def _work(self) -> None:
        duration, errors = DURATION.labels(self._name), ERRORS.labels(self._name)
        while True:
            while not self._due:
                self._idle.append(asyncio.get_running_loop().create_future())
                await self._idle[-1]
            if self.debounce:
                await asyncio.sleep(self.debounce)
                if not self._due:  # another worker took the key
                    continue
            key = next(iter(self._due))
            del self._due[key]
            self._busy.add(key)
            started, delay = time.perf_counter(), self._resync
            try:
                await self._reconcile(key)
                if (failure := self._failing.pop(key, None)) and failure.logged:
                    level = min(logging.INFO, self._log_level)
                    logger.log(level, "Reconciled %s after earlier failures", self._subject(key))
            except Exception as error:
                errors.inc()
                delay = self._report(key, error)
            duration.observe(time.perf_counter() - started)
            self._finish(key, delay)
            if self.cooldown or self._due:  # many keys that await nothing must not block the event loop
                await asyncio.sleep(self.cooldown)

    def _finish(self, key: Key, delay: float | None) -> None:
        self._busy.remove(key)
        if key in self._discarded:
            self._discarded.remove(key)
            self.discard(key)
        elif delay is not None:
            self.add_after(key, delay)
        if key in self._again and (self._again.pop(key) or key not in self._failing):
            self.add(key)

    def _subject(self, key: Key) -> str:
        return self._name if key is None else f"{self._name} {key}"

    def _report(self, key: Key, error: Exception) -> float:
        """Log a failure, and return the seconds until the retry."""
        backoff, since, last_error, _ = self._failing.get(key) or _Failure(self._new_backoff(), loop_time())
        text, delay = str(error) or type(error).__name__, backoff.next()
        message = f"Failed to reconcile {self._subject(key)}, retrying in {max(delay, self.cooldown):.1f} s"
        if isinstance(error, Retry):
            text, delay = last_error, delay if error.after is None else error.after
        elif not isinstance(error, self._expected):
            metrics.TASK_CRASHES.labels(self._name).inc()
            logger.error("%s", message, exc_info=error)
        elif self._on_error is not None:
            text = last_error
            self._on_error(key, error)
        elif text != last_error:
            logger.log(self._log_level, "%s: %s", message, text)
        since = min(since, loop_time())
        # Only an attempt shows that a failure lasts: its cause may be gone during the back-off.
        lasting = _describe(error) if loop_time() - since >= health.LASTING else ""
        self._failing[key] = _Failure(backoff, since, text, lasting)
        return delay

    def _findings(self) -> Iterator[Finding]:
        lasting = [key for key, failure in self._failing.items() if failure.lasting]
        if lasting and self._severity is not None:
            subject = self._subject(lasting[0]) + (" and others" if len(lasting) > 1 else "")
            cause = f"Reconciling {subject} keeps failing: {self._failing[lasting[0]].lasting.rstrip('.')}."
            yield Finding(self._name, cause, self._remedy, self._severity)


class ReconcileLoop(WorkQueue[None]):
    """Calls ``reconcile`` after each `trigger`, and at the start unless ``at_start`` is false.

    ``reconcile`` may return a number of seconds for `trigger_after`. If ``retry`` is false, an exception
    ends `run`. By default, a lasting failure makes the daemon unhealthy. See `WorkQueue` for the other
    arguments.
    """

    def __init__(
        self,
        name: str,
        reconcile: Callable[..., Awaitable[float | None]],
        *,
        expected: tuple[type[Exception], ...] = (),
        backoff: Backoff | None = None,
        resync: float | None = None,
        debounce: float = 0.0,
        cooldown: float = 0.0,
        log_level: int = logging.WARNING,
        at_start: bool = True,
        retry: bool = True,
        severity: Severity | None = Severity.FAILURE,
        remedy: str = "",
    ) -> None:
        async def reconcile_once(_: None) -> None:
            if (delay := await reconcile(*self._arguments)) is not None:
                self.trigger_after(delay)

        super().__init__(
            reconcile_once,
            name=name,
            expected=expected,
            workers=1,
            patience=lambda: copy.copy(backoff) or Backoff(),
            resync=resync,
            debounce=debounce,
            cooldown=cooldown,
            log_level=log_level,
            severity=severity,
            remedy=remedy,
        )
        self._at_start = at_start
        self._retry = retry
        self._arguments: tuple[object, ...] = ()

    def trigger(self) -> None:
        """Reconcile as soon as possible. After a failure, that is when the back-off has passed."""
        self.add_unless_waiting(None)

    def trigger_now(self) -> None:
        """Reconcile immediately, even during back-off, because the cause of the failure may be gone."""
        self.add(None)

    def trigger_after(self, delay: float) -> None:
        """Reconcile in ``delay`` seconds at the latest. An earlier reconciliation cancels this request."""
        self.add_after(None, delay)

    def note_working(self) -> None:
        """End a series of failures. For a ``reconcile`` that does not return while it works."""
        if failure := self._failing.get(None):
            self._failing[None] = failure._replace(since=math.inf, lasting="")

    async def run(self, *arguments: object) -> None:
        """Run until cancelled. Each call of ``reconcile`` gets ``arguments``."""
        self._arguments = arguments
        if self._at_start:
            self.add(None)
        await super().run()

    def _report(self, key: None, error: Exception) -> float:
        if not self._retry:
            raise error
        return super()._report(key, error)


async def reconcile_until_success(
    name: str,
    reconcile: Callable[[], Awaitable[None]],
    *,
    expected: tuple[type[Exception], ...] = (),
    backoff: Backoff | None = None,
) -> None:
    """Run a `ReconcileLoop` until ``reconcile`` has succeeded once."""

    async def attempt() -> None:
        await reconcile()
        task.cancel()

    async with asyncio.TaskGroup() as group:
        task = group.create_task(ReconcileLoop(name, attempt, expected=expected, backoff=backoff).run())

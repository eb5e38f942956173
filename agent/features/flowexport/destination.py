"""Send records to one collector. A slow collector delays neither polling nor other collectors."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

from agent.features.flowexport import metrics
from agent.features.flowexport.backlog import Backlog
from agent.features.flowexport.checkpoint import CheckpointFile
from agent.features.flowexport.metrics import Loss, Losses
from agent.features.flowexport.targets import Target
from client.flowsenders import CollectorError, Sender
from runtime import health, log
from runtime.backoff import Backoff
from runtime.pace import Pace

logger = log.get(__name__)

_REMEDY = "Start the collector, or correct its address (docs/tasks/flow-export.md)."


class Destination:
    def __init__(
        self,
        name: str,
        target: Target,
        connect: Callable[[Target], Awaitable[Sender]],
        interval: float,
        losses: Losses,
        file: CheckpointFile | None = None,
        has_moved: Callable[[Target, Sender], bool] = lambda *_: False,
    ) -> None:
        """Create the sender for one collector. ``interval`` is the conntrack polling interval in seconds.

        ``has_moved`` returns whether a sender must be replaced, because the collector has left its address.
        """
        self._has_moved = has_moved
        self.target = target
        self.backlog = Backlog(target.active, target.idle, target.protocols, losses)
        self.problem = ""
        self._name = name
        self._connect = connect
        self._interval = interval
        self._losses = losses
        self._file = file
        self._polled = 0.0
        self._wake = asyncio.Event()

    def redirect(self, target: Target) -> None:
        """Switch to a new target, keeping the backlog. Call it only while ``run`` is stopped."""
        self.target, self.problem = target, ""
        self.backlog.configure(target.active, target.idle, target.protocols)

    def give_up(self) -> None:
        """Retire this destination, and count its backlog as lost if the collector was failing."""
        if self.problem:
            self._losses.count(Loss.DELETED, len(self.backlog))
            self._losses.log_pending()

    def polled(self, began: float) -> None:
        self._polled = began
        self._wake.set()

    async def run(self) -> None:
        outage = health.Outage()
        with health.reporting(outage.findings):
            await self._keep_connected(outage)

    async def _keep_connected(self, outage: health.Outage) -> None:
        backoff = Backoff(initial=self._interval, maximum=min(30, 6 * self._interval), reset_after=60)
        connected, again = metrics.CONNECTED.labels(self._name), False
        try:
            while await self._wake.wait():
                try:
                    sender = await self._connect(self.target)
                    metrics.RECONNECTIONS.inc(again)
                    connected.set(again := True)
                    await self._use(sender, outage)
                except CollectorError as error:
                    connected.set(False)
                    if str(error) != self.problem:
                        logger.warning("Failed to send flow records to %s, retrying: %s", self._name, error)
                    self.problem = str(error)
                    cause = f"Flow records do not reach {self._name}: {self.problem.rstrip('.')}."
                    outage.update(health.Finding("flow-export", cause, _REMEDY, health.Severity.WARNING))
                    await backoff.wait()
        finally:
            for figure in metrics.CONNECTED, metrics.SENT:
                with suppress(KeyError):
                    figure.remove(self._name)

    async def _use(self, sender: Sender, outage: health.Outage) -> None:
        try:
            while await self._wake.wait() and not self._has_moved(self.target, sender):
                await sender.check()  # before records are taken out of the backlog
                self._wake.clear()
                await self._send(sender)
                if sender.works:
                    outage.update(None)
        finally:
            await sender.close()

    async def _send(self, sender: Sender) -> None:
        sent, pace, polled = metrics.SENT.labels(self._name), Pace(), self._polled
        for batch in self.backlog.due(polled, self._interval):
            try:
                await sender.send(batch)
            except (CollectorError, asyncio.CancelledError):
                self._losses.count(Loss.SEND, len(batch))  # not resent, to avoid double counting
                raise
            sent.inc(len(batch))
            if batch and self.problem and sender.works:
                logger.info("Resumed sending flow records to %s", self._name)
                self.problem = ""
            if pace.due():
                await pace.yield_to_loop()
        if self._file is not None:
            await asyncio.to_thread(self._file.save, self.backlog.checkpoint(polled))

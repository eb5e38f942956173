"""Sends one collector its records, at its own pace: it holds up neither polls nor other collectors."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

from agent.flowexport import figures
from agent.flowexport.backlog import Backlog
from agent.flowexport.figures import Loss, Losses
from agent.flowexport.targets import Target
from apiserver.pace import Pace
from client.flowsenders import CollectorError, Sender
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)


class Destination:
    def __init__(
        self,
        name: str,
        target: Target,
        connect: Callable[[Target], Awaitable[Sender]],
        interval: float,
        losses: Losses,
    ) -> None:
        """``interval``: seconds between two polls."""
        self.target = target
        self.backlog = Backlog(target.active, target.idle, target.protocols, losses)
        self.problem = ""
        self._name = name
        self._connect = connect
        self._interval = interval
        self._losses = losses
        self._polled = 0.0
        self._wake = asyncio.Event()

    def redirect(self, target: Target) -> None:
        """While it does not run. What waits goes to the new target."""
        self.target, self.problem = target, ""
        self.backlog.configure(target.active, target.idle, target.protocols)

    def give_up(self) -> None:
        """It does not run again."""
        if self.problem:
            self._losses.count(Loss.DELETED, len(self.backlog))
            self._losses.tell()

    def polled(self, began: float) -> None:
        self._polled = began
        self._wake.set()

    async def run(self) -> None:
        backoff = Backoff(initial=self._interval, maximum=min(30, 6 * self._interval), reset_after=60)
        connected, again = figures.CONNECTED.labels(self._name), False
        try:
            while await self._wake.wait():
                try:
                    sender = await self._connect(self.target)
                    figures.RECONNECTIONS.inc(again)
                    connected.set(again := True)
                    await self._use(sender)
                except CollectorError as error:
                    connected.set(False)
                    if str(error) != self.problem:
                        logger.warning("Flows for %s have to wait: %s", self._name, error)
                    self.problem = str(error)
                    await backoff.wait()
        finally:
            for figure in figures.CONNECTED, figures.SENT:
                with suppress(KeyError):
                    figure.remove(self._name)

    async def _use(self, sender: Sender) -> None:
        try:
            while await self._wake.wait():
                await sender.check()  # before records are taken out of the backlog
                self._wake.clear()
                await self._send(sender)
        finally:
            await sender.close()

    async def _send(self, sender: Sender) -> None:
        sent, pace = figures.SENT.labels(self._name), Pace()
        for batch in self.backlog.due(self._polled, self._interval):
            try:
                await sender.send(batch)
            except (CollectorError, asyncio.CancelledError):
                self._losses.count(Loss.SEND, len(batch))  # sent again, some might count twice
                raise
            sent.inc(len(batch))
            if batch and self.problem and self.target.protocol != "udp":
                logger.info("Flows for %s are sent again", self._name)
                self.problem = ""
            if pace.due():
                await pace.rest()

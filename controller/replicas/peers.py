"""The other replicas: found as agents find them, by the endpoints of the Service, and followed."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import msgspec

from client.controller import SERVICE, ControllerLocator
from client.endpoint import Endpoint
from client.errors import ApiError, ConnectionFailed
from client.reflector import Reflector
from client.resources import ENDPOINT_SLICES
from client.rest import RestClient
from client.watch import WatchFrame
from controller.replicas.exchange import BEAT, PATH, Exchange, Word
from runtime import log
from runtime.backoff import Backoff
from runtime.timeouts import wait_for

logger = log.get("controller.replicas")

LOOK_AGAIN: Final = 30.0  # seconds, also without news
TRY_AGAIN: Final = 0.2  # seconds between two looks at words that came early, at least
LONGEST_LINE: Final = 64 << 20  # bytes

_words = msgspec.json.Decoder(list[Word]).decode
_name = msgspec.json.Decoder(str).decode


class Peers:
    """Follows each of them while it runs."""

    def __init__(self, client: RestClient, namespace: str, exchange: Exchange) -> None:
        self._client = client
        self._namespace = namespace
        self._exchange = exchange
        self._locator = ControllerLocator(client, client.endpoint.headers, namespace=namespace)
        self._look = exchange.followed
        self._following: dict[str, asyncio.Task[None]] = {}
        # Words may stay early for good, where the other replica has a feature that this one has not.
        self._retelling = Backoff(initial=BEAT, maximum=300, reset_after=300)

    async def run(self, ready: asyncio.Event) -> None:
        """Never returns; cancel it. ``ready``: what they speak about is known."""
        await ready.wait()
        path = ENDPOINT_SLICES.path(namespace=self._namespace)
        reflector = Reflector(
            self._client, path, self, label_selector=f"kubernetes.io/service-name={SERVICE}"
        )
        async with asyncio.TaskGroup() as group:
            group.create_task(reflector.run())
            while True:
                self._look.clear()
                with suppress(ConnectionFailed):
                    self._follow(await self._locator.everywhere(), group)
                with suppress(TimeoutError):
                    await wait_for(self._look.wait(), LOOK_AGAIN)
                await asyncio.sleep(BEAT / 10)  # news come in groups

    def _follow(self, endpoints: dict[str, Endpoint], group: asyncio.TaskGroup) -> None:
        for address in self._following.keys() - endpoints.keys():
            self._following.pop(address).cancel()
        for address in endpoints.keys() - self._following.keys():
            self._following[address] = group.create_task(self._one(address))

    async def _one(self, address: str) -> None:
        backoff = Backoff(initial=0.1, maximum=5, reset_after=20)
        complaint = ""
        while True:
            try:
                endpoint = (await self._locator.everywhere()).get(address)
                if endpoint is None:
                    self._look.set()
                elif not await self._listen(endpoint):
                    return  # this process itself
                complaint = ""
            except (ApiError, ConnectionFailed, msgspec.MsgspecError, ValueError, TypeError) as error:
                # The last ones: words of another version of the program.
                if str(error) != complaint:
                    logger.info("The replica at %s cannot be followed: %s", address, error)
                complaint = str(error)
            await backoff.wait()

    async def _listen(self, endpoint: Endpoint) -> bool:
        """Until the stream ends, or all has to be told again. False: nobody needs to follow himself."""
        dropped, tried = self._exchange.dropped, 0.0
        until: float | None = None
        async with (
            RestClient(endpoint, self._client.user_agent) as client,
            client.stream(PATH, idle_timeout=5 * BEAT) as chunks,
        ):
            name, rest = "", b""
            async for chunk in chunks:
                *lines, rest = (rest + chunk).split(b"\n")
                for line in lines:
                    if name:
                        self._exchange.learn(_words(line))
                        continue
                    name = _name(line)
                    if name == self._exchange.name:
                        return False
                    logger.info("Following the replica %s at %s", name, endpoint.url)
                now = time.monotonic()
                if now - tried >= TRY_AGAIN:
                    tried = now
                    self._exchange.try_again()
                if until is None and self._exchange.dropped != dropped:
                    until = now + self._retelling.next()
                if until is not None and now >= until:
                    break
                if len(rest) > LONGEST_LINE:
                    raise ConnectionFailed(f"{endpoint.url}{PATH}: a line has no end")
        return True

    # --- what the watch says ---

    async def list_started(self) -> None:
        pass

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        pass

    async def list_finished(self) -> None:
        self._look.set()

    async def events(self, events: Sequence[WatchFrame]) -> None:
        self._look.set()

"""Discover the other replicas from the Service's endpoints, as agents do, and stream their reports."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack, suppress
from typing import Final

import msgspec

from client.controller import SERVICE, ControllerLocator
from client.endpoint import Endpoint
from client.errors import ApiError, ConnectionFailed
from client.reflector import Reflector
from client.resources import ENDPOINT_SLICES
from client.rest import RestClient
from client.watch import WatchFrame
from controller.core.replicas.replication import ACKNOWLEDGING, BEAT, PATH, ReplicatedEntry, ReportReplicator
from runtime import health, log
from runtime.backoff import Backoff
from runtime.timeouts import wait_for

logger = log.get("controller.replicas")

LOOK_AGAIN: Final = 30.0  # resync interval in seconds
TRY_AGAIN: Final = 0.2  # minimum seconds between retries of deferred entries
LONGEST_LINE: Final = 64 << 20  # bytes

_words = msgspec.json.Decoder(list[ReplicatedEntry]).decode
_name = msgspec.json.Decoder(str).decode


def _unreachable(address: str) -> health.Finding:
    return health.Finding(
        "replication",
        f"The replica at {address} sends no reports, so its health and that of its agents' policies "
        "are unknown.",
        "Check that it runs, and that no firewall blocks this port between the controllers' Nodes.",
        health.Severity.WARNING,
    )


class Peers:
    """Maintains a replication stream from each other replica."""

    def __init__(self, client: RestClient, namespace: str, exchange: ReportReplicator) -> None:
        self._client = client
        self._namespace = namespace
        self._exchange = exchange
        self._locator = ControllerLocator(client, client.endpoint.headers, namespace=namespace)
        self._look = exchange.followed
        self._following: dict[str, asyncio.Task[None]] = {}
        self._connected: set[str] = set()  # the URLs of the open streams
        # Resyncs back off: entries stay deferred forever if only the peer has their feature enabled.
        self._retelling = Backoff(initial=BEAT, maximum=300, reset_after=300)

    async def run(self, ready: asyncio.Event) -> None:
        """Wait for ``ready`` (the initial state is computed), then replicate until cancelled."""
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
                await asyncio.sleep(BEAT / 10)  # debounce

    def _follow(self, endpoints: dict[str, Endpoint], group: asyncio.TaskGroup) -> None:
        for address in self._following.keys() - endpoints.keys():
            if f"https://{address}" not in self._connected:  # an unready replica still reports its health
                self._following.pop(address).cancel()
        for address in endpoints.keys() - self._following.keys():
            self._following[address] = group.create_task(self._follow_and_report(address))

    async def _follow_and_report(self, address: str) -> None:
        outage = health.Outage()
        with health.reporting(outage.findings):
            await self._one(address, outage)

    async def _one(self, address: str, outage: health.Outage) -> None:
        backoff = Backoff(initial=0.1, maximum=5, reset_after=20)
        complaint = ""
        while True:
            try:
                endpoint = (await self._locator.everywhere()).get(address)
                if endpoint is None:
                    self._look.set()
                elif not await self._listen(endpoint, lambda: outage.update(None)):
                    return  # this process itself
                complaint = ""
            except (ApiError, ConnectionFailed, msgspec.MsgspecError, ValueError, TypeError) as error:
                # Decoding errors come from a peer that runs another version.
                if str(error) != complaint:
                    logger.info("Failed to replicate from the replica at %s: %s", address, error)
                complaint = str(error)
                outage.update(_unreachable(address))
            await backoff.wait()

    async def _listen(self, endpoint: Endpoint, on_connected: Callable[[], None] = lambda: None) -> bool:
        """Read entries until the stream ends or needs a resync. Return False if the peer is this process."""
        dropped, tried = self._exchange.dropped, 0.0
        until: float | None = None
        async with (
            RestClient(endpoint, self._client.user_agent) as client,
            client.stream(PATH, idle_timeout=5 * BEAT) as chunks,
            AsyncExitStack() as stack,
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
                    if not name.endswith(ACKNOWLEDGING):
                        self._exchange.older_peers.add(name)
                        stack.callback(self._exchange.older_peers.discard, name)
                    self._connected.add(endpoint.url)
                    stack.callback(self._connected.discard, endpoint.url)
                    on_connected()
                    logger.info("Replicating from the replica %s at %s", name, endpoint.url)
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

    # --- watch handlers ---

    async def list_started(self) -> None:
        pass

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        pass

    async def list_finished(self) -> None:
        self._look.set()

    async def events(self, events: Sequence[WatchFrame]) -> None:
        self._look.set()

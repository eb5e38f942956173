"""Serve the agents' watch, and the WebSocket on which they acknowledge it (``apis.controlplane.holds``)."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

import msgspec
from aiohttp import WSCloseCode, WSMsgType, web
from msgspec.structs import replace

from apis.addresses import AddressError, to_bytes
from apis.controlplane import holds
from apis.kubernetes.meta import VersionedObject
from apiserver import errors
from apiserver.agentwatch import AgentWatch
from apiserver.parsing.options import watch_seconds
from apiserver.request import Context
from client.errors import ApiError, ConnectionFailed
from client.resources import PODS
from controller.core.context import Controller
from controller.core.pods.claims import OpenClaim
from runtime import log
from runtime.loopclock import loop_time

logger = log.get(__name__)

# One agent may send this many messages, claims and addresses. Beyond that, its channel is read more slowly.
RATE: Final = 1000  # a second
BURST: Final = 5000

_decode = msgspec.json.Decoder(holds.FromAgent).decode


class AgentChannels:
    def __init__(self, controller: Controller, watch: AgentWatch) -> None:
        self._controller = controller
        self._progress = controller.checkpoints.progress
        self._watch = watch
        self._channels: dict[str, Channel] = {}

    async def serve(self, ctx: Context) -> web.StreamResponse:
        node = await self._watch.authorized_node(ctx)
        if "Upgrade" in ctx.http.headers:
            return await self._serve_channel(ctx, node)
        if ctx.query.get(holds.PARAMETER) == "1":
            await self._check_current(holds.version_of(ctx.query.get(holds.MIN_VERSION, "")))
        else:
            self.note_older_agent(ctx, node)
        return await self._watch.stream(ctx, node)

    def note_older_agent(self, ctx: Context, node: str) -> None:
        """Record that a Node's agent watches without checkpoints. A user's watch does not count."""
        if node and ctx.http.headers.get("User-Agent", "").startswith("antrea-agent"):
            self._progress.acknowledged.put(node, None)
            self._progress.held.put(node, ())

    async def close(self) -> None:
        for channel in self._channels.values():
            channel.stop()

    async def _check_current(self, version: int) -> None:
        """Refuse an agent that knows newer Pods than this replica, because other Nodes rely on that."""
        if version <= self._controller.checkpoints.current.position.version:
            return
        with suppress(ApiError, ConnectionFailed, msgspec.DecodeError):
            path = PODS.path(namespace=self._controller.environment.namespace)
            response = await self._controller.kube.request("GET", path, query={"limit": 1}, timeout=2)
            latest = msgspec.json.decode(response.body, type=VersionedObject).metadata.resource_version
            if holds.version_of(latest) < version:
                return  # etcd was restored from a backup
        if version > self._controller.checkpoints.current.position.version:
            raise errors.unavailable("this replica's watch of Pods is behind the agent's state; try again.")

    async def _serve_channel(self, ctx: Context, node: str) -> web.StreamResponse:
        socket = web.WebSocketResponse(compress=False, max_msg_size=holds.MAX_AGENT_MESSAGE, timeout=1)
        seconds = watch_seconds(ctx.query)
        if not socket.can_prepare(ctx.http):
            raise errors.bad_request("the Upgrade header is set, but this is not a valid WebSocket request")
        await socket.prepare(ctx.http)
        if node in self._channels:
            self._channels[node].stop()
        channel = self._channels[node] = Channel(self._controller, node, socket)
        self._progress.connected.add(node)
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds):  # the agent then authenticates again
                    await channel.run()
        finally:
            if self._channels.get(node) is channel:
                del self._channels[node]
                self._progress.connected.discard(node)
        return socket


class Channel:
    """One agent's WebSocket."""

    def __init__(self, controller: Controller, node: str, socket: web.WebSocketResponse) -> None:
        self._claims, self._progress = controller.claims, controller.checkpoints.progress
        self._node = node
        self._socket = socket
        self._open: dict[holds.Claim, OpenClaim] = {}
        self._unsent: dict[str, holds.Decision] = {}
        self._wake = asyncio.Event()
        self._stopped = False

    def stop(self) -> None:
        self._stopped = True
        self._wake.set()

    async def run(self) -> None:
        try:
            async with asyncio.TaskGroup() as tasks:
                reader = tasks.create_task(self._read())
                await self._write()
                reader.cancel()
        except* ConnectionError:
            pass
        finally:
            for entry in self._open.values():
                self._claims.close(entry)
            self._open.clear()

    def _respond(self, decision: holds.Decision) -> None:
        self._unsent[decision.container] = decision
        self._wake.set()

    async def _write(self) -> None:
        while not self._stopped:
            await self._wake.wait()
            self._wake.clear()
            while self._unsent:
                await self._socket.send_bytes(msgspec.json.encode(self._unsent.popitem()[1]))

    async def _read(self) -> None:
        allowed_at = 0.0
        try:
            async for message in self._socket:
                if message.type is not WSMsgType.BINARY or self._stopped:
                    break
                cost = 1 + len(message.data) // 1024 + await self._handle(_decode(message.data))
                now = loop_time()
                allowed_at = max(allowed_at, now - BURST / RATE) + cost / RATE
                if allowed_at > now:
                    await asyncio.sleep(allowed_at - now)
        except (msgspec.DecodeError, AddressError, UnicodeDecodeError, RecursionError) as error:
            logger.warning("The agent of Node %s sent an invalid message: %s", self._node, error)
            await self._socket.close(code=WSCloseCode.UNSUPPORTED_DATA)
        self.stop()

    async def _handle(self, message: holds.FromAgent) -> int:
        """Handle a message, and return the number of new claims or queried addresses in it."""
        if isinstance(message, holds.Acknowledgement):
            self._progress.acknowledged.put(self._node, message)
            return 0
        if isinstance(message, holds.AddressQuery):
            await self._socket.send_bytes(msgspec.json.encode(await self._claims.fresh(message)))
            return len(message.ips)
        wanted = {replace(claim, held=False): claim for claim in message.claims}
        for key in self._open.keys() - wanted.keys():
            self._claims.close(self._open.pop(key))
            self._unsent.pop(key.container, None)
        new = wanted.keys() - self._open.keys()
        for key in new:
            for ip in key.ips:
                to_bytes(ip)
            self._open[key] = self._claims.open(self._node, wanted[key], self._respond)
        held = tuple(claim for claim in wanted.values() if claim.held)
        if held != self._progress.held.values.get(self._node):
            self._progress.held.put(self._node, held)
        return len(new)

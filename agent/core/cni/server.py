"""The CNI server: upstream's gRPC service on a Unix socket (Antrea v2.7, cni.v1beta1).

Errors are returned in the response message, so the plugin needs no gRPC library. A request runs to completion
even if its plugin is killed, to avoid partial state.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from functools import partial
from pathlib import Path

from google.protobuf.message import DecodeError

from agent.core.cni import v1beta1_pb2 as pb
from agent.core.cni.attach import PodAttacher
from agent.core.cni.errors import CONFIG_INTERFACE_FAILURE, INVALID_NETWORK_CONFIG, TRY_AGAIN_LATER, CNIError
from agent.core.cni.locks import KeyedLocks
from agent.core.cni.pods import LocalPod
from agent.core.cni.previous import previous_result
from agent.core.cni.requests import NetworkConfig, Request, decode_request
from agent.core.cni.secondary import SecondaryInterfaces
from agent.core.interfaces import InterfaceStore
from apiserver.grpcconnection import INTERNAL, GRPCConnection, StatusError, Unary
from runtime import log

logger = log.get(__name__)

SERVICE = "antrea_io.antrea.pkg.apis.cni.v1beta1.Cni"
NETWORK_WAIT = 30.0  # seconds that ADD waits for a starting agent (Antrea v2.7)
CONCURRENT_REQUESTS = 256
PLUGIN_NOT_AVAILABLE = 50  # CNI specification 1.1, STATUS
SHUTDOWN_GRACE = 1.0  # seconds for requests to finish, and again after cancelling them


class CNIServer:
    """Serves CNI requests, which wait until ``ready`` is set (flows and policies are installed). Call
    ``restore`` before ``start``, and ``discard_stale`` after stale flows are pruned.
    """

    def __init__(
        self,
        socket_path: str | Path,
        attacher: PodAttacher,
        interfaces: InterfaceStore,
        *,
        netns_prefix: str = "",
        network_wait: float = NETWORK_WAIT,
        ipam_plugin: Callable[[Request], Awaitable[bytes]] | None = None,
    ) -> None:
        """Create the server. ``netns_prefix`` (hostProcPathPrefix) is prepended to every CNI_NETNS."""
        self.socket_path = Path(socket_path)
        self.ready = asyncio.Event()
        self.secondary: SecondaryInterfaces | None = None
        self.node_problem: Callable[[], str | None] = lambda: None  # why a new Pod could not communicate
        self._attacher = attacher
        self._interfaces = interfaces
        self._netns_prefix = netns_prefix.rstrip("/")
        self._network_wait = network_wait
        self._ipam_plugin = ipam_plugin
        self._locks = KeyedLocks()
        self._running: set[asyncio.Task[pb.CniCmdResponse]] = set()
        self._connections: dict[asyncio.Task[None], asyncio.StreamWriter] = {}
        self._server: asyncio.Server | None = None
        commands: dict[str, tuple[str, Callable[[Request], Awaitable[bytes]]]] = {
            "CmdAdd": ("ADD", self._add),
            "CmdDel": ("DEL", self._delete),
            "CmdCheck": ("CHECK", self._check),
            "CmdStatus": ("STATUS", self._status),
            "CmdGC": ("GC", self._collect),
        }
        self._methods = {
            f"/{SERVICE}/{method}": partial(Unary, partial(self._handle, *command))
            for method, command in commands.items()
        }

    async def restore(self, pods: Collection[LocalPod] | None) -> None:
        """Adopt the Pod interfaces that the previous agent attached. See ``InterfaceRecovery.restore``."""
        await self._attacher.restore(pods)

    async def discard_stale(self) -> bool:
        """Detach the stale interfaces that ``restore`` found. Return whether all are gone.

        Call it after stale flows are pruned, so that no new Pod inherits flows with a reused ofport or IP.
        """
        for interface in list(self._attacher.stale.values()):
            try:
                async with self._locks.hold(interface.container_id):
                    await self._attacher.discard(interface)
            except (CNIError, OSError) as error:
                logger.warning("%s", error)
        return not self._attacher.stale

    async def start(self) -> None:
        """Open the socket. Raises OSError."""
        self.socket_path.parent.mkdir(mode=0o750, parents=True, exist_ok=True)
        with suppress(FileNotFoundError):
            self.socket_path.unlink()
        try:
            self._server = await asyncio.start_unix_server(self._accept, self.socket_path, backlog=4096)
        except OSError as error:
            raise OSError(f"The CNI socket {self.socket_path} cannot be opened: {error}") from error
        os.chmod(self.socket_path, 0o750)  # noqa: S103 - as upstream: the runtime runs as root
        logger.info("Serving CNI on %s", self.socket_path)

    async def stop(self) -> None:
        """Stop accepting requests, and let running ones finish or cancel them. Takes at most 2 s."""
        if self._server is not None:
            self._server.close()
            self._server = None
            self.socket_path.unlink(missing_ok=True)
        if self._running:
            await asyncio.wait(self._running, timeout=SHUTDOWN_GRACE)
        for running in self._running:
            running.cancel()  # a cancelled ADD rolls back and still responds
        if self._connections:  # plugins disconnect after their response
            await asyncio.wait(self._connections, timeout=SHUTDOWN_GRACE)
        for connection in self._connections:
            connection.cancel()
        await self._attacher.close()

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if len(self._connections) >= 2 * CONCURRENT_REQUESTS:
            writer.close()
            return
        task = asyncio.create_task(self._serve(reader, writer), name="CNI connection")
        self._connections[task] = writer
        task.add_done_callback(lambda _: self._connections.pop(task).close())

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        refused = partial(logger.warning, "A call on the CNI socket is refused: %s")
        try:
            await GRPCConnection(self._methods, refused).serve(reader, writer)
        except OSError as error:
            logger.debug("A connection to the CNI socket has failed: %r", error)
            writer.transport.abort()  # closing would wait for a peer that does not read

    async def _handle(
        self, command: str, function: Callable[[Request], Awaitable[bytes]], data: bytes
    ) -> bytes:
        try:
            message = pb.CniCmdRequest.FromString(data)
        except DecodeError:
            raise StatusError(INTERNAL, "the request is no CniCmdRequest") from None
        if self._server is None or len(self._running) >= CONCURRENT_REQUESTS:
            return (
                CNIError(TRY_AGAIN_LATER, "Server is busy, please retry later").response().SerializeToString()
            )
        task = asyncio.create_task(self._answer(command, function, message), name=f"CNI {command}")
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        return (await asyncio.shield(task)).SerializeToString()

    async def _answer(
        self, command: str, function: Callable[[Request], Awaitable[bytes]], message: pb.CniCmdRequest
    ) -> pb.CniCmdResponse:
        try:
            request = decode_request(
                command,
                message,
                self._netns_prefix,
                chained=self._attacher.chained,
                pools=bool(self._ipam_plugin),
            )
            if self._ipam_plugin and request.config.delegates_ipam:
                async with self._locks.hold(request.container_id):
                    result = await self._ipam_plugin(request)
            else:
                result = await function(request)
        except CNIError as error:
            logger.warning("CNI %s of container %s: %s", command, message.cni_args.container_id[:64], error)
            return error.response()
        except asyncio.CancelledError:
            return CNIError(TRY_AGAIN_LATER, "The agent is being stopped, please retry later").response()
        except Exception as error:
            logger.exception("CNI %s of container %s failed", command, message.cni_args.container_id[:64])
            return CNIError(CONFIG_INTERFACE_FAILURE, f"{command} failed: {error}").response()
        return pb.CniCmdResponse(cni_result=result)

    async def _wait_ready(self) -> None:
        """Wait for the first flow sync; until then the state of OVS is unknown."""
        try:
            async with asyncio.timeout(self._network_wait):
                await self.ready.wait()
        except TimeoutError:
            raise CNIError(TRY_AGAIN_LATER, "Server is busy, please retry later") from None

    def _check_node(self) -> None:
        if problem := self.node_problem():
            raise CNIError(TRY_AGAIN_LATER, problem)

    async def _add(self, request: Request) -> bytes:
        await self._wait_ready()
        self._check_node()
        async with self._locks.hold(request.container_id):
            attachment = await self._attacher.attach(request)
            if self.secondary is not None:
                await self.secondary.attach(request)  # after a failure, the runtime sends DEL
        self._check_node()  # the Node can change while the Pod waits for its policies
        logger.info(
            "Attached %s/%s as %s: %s",
            request.namespace,
            request.pod,
            attachment.host_name,
            ", ".join(str(address.ip) for address in attachment.addresses),
        )
        return self._attacher.result(request, attachment)

    async def _delete(self, request: Request) -> bytes:
        await self._wait_ready()
        async with self._locks.hold(request.container_id):
            await self._attacher.detach(request)
            if self.secondary is not None:
                await self.secondary.detach(request.container_id)
        logger.info("Detached container %s (%s/%s)", request.container_id, request.namespace, request.pod)
        return b""

    async def _check(self, request: Request) -> bytes:
        addresses, mac = previous_result(request)
        async with self._locks.hold(request.container_id):
            await self._attacher.check(request, addresses, mac)
        return b""

    async def _status(self, request: Request) -> bytes:
        if not self.ready.is_set():
            raise CNIError(
                PLUGIN_NOT_AVAILABLE, "The agent has not finished its start: no pod can be attached yet"
            )
        return b""

    async def _collect(self, request: Request) -> bytes:
        """CNI GC: detach all attachments that the runtime does not list as valid."""
        valid = request.config.known_attachments()
        if valid is None:
            raise CNIError(
                INVALID_NETWORK_CONFIG, "GC needs cni.dev/valid-attachments in the network configuration"
            )
        # Every attachment has an address, even a partial one left by a crash.
        for container_id, ifname in await self._attacher.owners():
            if (container_id, ifname) not in valid and container_id:
                logger.info("The runtime knows no container %s with interface %s", container_id, ifname)
                await self._delete(
                    Request("DEL", container_id, "", ifname, NetworkConfig(), b"", request.version)
                )
        return b""

"""Run one capture: resolve its addresses, supervise its recorder, and upload its file."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from ipaddress import ip_address
from pathlib import Path

import msgspec

from agent.config import Settings
from agent.core.interfaces import InterfaceStore
from agent.core.providers import FileUploadProvider
from agent.features.packetcapture import files, filters, recorder
from agent.features.packetcapture.recorder import Job, Outcome, Progress
from agent.net.model import Acceleration, IPAddress
from apis.antrea.packetcaptures import (
    COMPLETE,
    FILE_SERVER_SECRET,
    STARTED,
    UPLOADED,
    FileServer,
    PacketCapture,
    PacketCaptureStatus,
    Peer,
    PodReference,
)
from apis.kubernetes.meta import Condition
from client.errors import ApiError, ConnectionFailed
from client.resources import PODS, SECRETS
from client.rest import RestClient
from runtime import interpreter, log, worker

logger = log.get(__name__)

STATUS_INTERVAL = 5.0  # seconds between updates of the counts; every agent receives each update


@dataclass(frozen=True, slots=True)
class Dependencies:
    settings: Settings
    kube: RestClient
    interfaces: InterfaceStore
    uploads: FileUploadProvider


class CaptureError(Exception):
    """A failure whose message goes into the status."""


class _Login(msgspec.Struct):
    username: bytes
    password: bytes


class _Secret(msgspec.Struct):
    data: _Login


def condition(kind: str, value: bool, reason: str, message: str = "") -> Condition:
    return Condition(kind, str(value), f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}", reason, message)


async def run_recorder(job: Job) -> AsyncGenerator[Progress, None]:
    """Yield the reports of a new recorder process; closing ends it. Raises OSError and EOFError."""
    process = await asyncio.create_subprocess_exec(
        *worker.command(recorder.__name__),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        env=interpreter.environment(),
    )
    try:
        assert process.stdin is not None
        assert process.stdout is not None
        worker.write(process.stdin, job)
        process.stdin.close()
        progress = Progress()
        while progress.outcome is None:
            yield (progress := await worker.read(process.stdout, Progress))
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()


class Capture:
    """A capture of this Node. ``on_status`` is called when ``status`` changes."""

    def __init__(self, request: PacketCapture, using: Dependencies, on_status: Callable[[], None]) -> None:
        self.request = request
        self.status = request.status
        self.path = Path(using.settings.config.packet_capture.directory, files.file_name(request.metadata))
        self.progress = Progress()
        self._using = using
        self._on_status = on_status

    async def restore(self) -> None:
        """Take over the file of a capture that an earlier agent process started."""
        if self.status.is_true(COMPLETE):
            self.progress.size = await asyncio.to_thread(files.size, self.path)
        else:
            self.progress.dropped = self.status.number_dropped
            await self._repair()
            message = "antrea-agent restarted during the capture: create it again for more packets"
            self._publish(self._local_path(), condition(COMPLETE, True, "Failed", message))

    async def run(self, max_mib: int, setting: str) -> None:
        """Capture and upload. ``setting`` is the configuration key behind the size limit."""
        try:
            await self._record(max_mib)
            reason, message = self._describe_outcome(max_mib, setting)
        except (CaptureError, OSError) as error:
            reason, message = "Failed", str(error)
        except EOFError:
            await self._repair()
            reason, message = "Failed", "the capture process was killed: check the agent's memory limit"
        logger.info("PacketCapture %s ended: %s %s", self.request.metadata.name, reason, message)
        path, conditions = self._local_path(), [condition(COMPLETE, True, reason, message)]
        if path and (server := self.request.spec.file_server) is not None:
            try:
                await self._upload(server)
                path = f"{server.url.rstrip('/')}/{self.path.name}"
                conditions.append(condition(UPLOADED, True, "Succeed"))
            except (CaptureError, OSError) as error:
                conditions.append(condition(UPLOADED, False, "Failed", f"failed to upload file: {error}"))
        self._publish(path, *conditions)

    async def _record(self, max_mib: int) -> None:
        spec, pod = self.request.spec, self.request.spec.pod
        await asyncio.to_thread(files.prepare, self.path)
        if pod is None or (interface := self._using.interfaces.by_pod(pod.namespace, pod.name)) is None:
            self.progress.outcome = Outcome.DEVICE_GONE
            return
        source, destination = await self._address(spec.source), await self._address(spec.destination)
        # AF_XDP bypasses the packet sockets of the host's end, and a port can get it during the capture.
        netns = interface.netns if self._using.settings.config.acceleration is Acceleration.AF_XDP else ""
        job = Job(
            device=interface.ifname if netns else interface.name,
            netns=netns,
            label=str(pod),
            expression=filters.expression(spec, source, destination),
            path=str(self.path),
            number=spec.capture_config.first_n.number,
            timeout=spec.timeout,
            max_bytes=max_mib << 20,
        )
        logger.info("Starting PacketCapture %s at %s: %s", self.request.metadata.name, pod, job.expression)
        running, next_update = condition(COMPLETE, False, "Progressing"), 0.0
        async with aclosing(run_recorder(job)) as reports:
            async for progress in reports:
                self.progress = progress
                if time.monotonic() >= next_update:
                    next_update = time.monotonic() + STATUS_INTERVAL
                    self._publish("", running)

    def _describe_outcome(self, max_mib: int, setting: str) -> tuple[str, str]:
        """Return the reason and message of the condition PacketCaptureComplete."""
        match self.progress.outcome:
            case Outcome.COMPLETE:
                return "Succeed", ""
            case Outcome.TIMEOUT:
                return "Timeout", "context deadline exceeded"
            case Outcome.SIZE_LIMIT:
                remedy = f"capture fewer packets, or raise {setting}"
                return "Failed", f"the file reached its limit of {max_mib} MiB: {remedy}"
            case Outcome.DEVICE_GONE:
                return "Failed", f"Pod {self.request.spec.pod} was deleted or lost its network interface"
        return "Failed", f"failed to record packets: {self.progress.error}"

    async def _address(self, peer: Peer) -> IPAddress | None:
        if peer.pod is None:
            return ip_address(peer.ip) if peer.ip else None
        packet = self.request.spec.packet
        local = self._using.interfaces.by_pod(peer.pod.namespace, peer.pod.name)
        for ip in local.ips if local else await self._remote_ips(peer.pod):
            if ip.version == packet.version:
                return ip
        raise CaptureError(f"cannot find IP with {packet.ip_family} address family for Pod {peer.pod}")

    async def _remote_ips(self, pod: PodReference) -> list[IPAddress]:
        try:
            found = (await self._using.kube.request("GET", PODS.path(pod.name, pod.namespace))).json()
        except (ApiError, ConnectionFailed) as error:
            reason = error.message if isinstance(error, ApiError) else error
            raise CaptureError(f"failed to get Pod {pod}: {reason}") from error
        return [ip_address(each["ip"]) for each in found.get("status", {}).get("podIPs") or ()]

    async def _upload(self, server: FileServer) -> None:
        namespace = self._using.settings.namespace
        try:
            secret = await self._using.kube.get(SECRETS.path(FILE_SERVER_SECRET, namespace))
            login = msgspec.json.decode(secret, type=_Secret).data
            username, password = login.username.decode(), login.password.decode()
        except (ApiError, ConnectionFailed, msgspec.DecodeError, UnicodeDecodeError) as error:
            reason = "they are not UTF-8" if isinstance(error, UnicodeDecodeError) else error
            raise CaptureError(
                f"cannot read username and password from Secret {namespace}/{FILE_SERVER_SECRET}: {reason}"
            ) from error
        await self._using.uploads.upload(self.path, server.url, server.host_public_key, username, password)

    async def _repair(self) -> None:
        self.progress.captured = await asyncio.to_thread(files.repair, self.path)
        self.progress.size = await asyncio.to_thread(files.size, self.path)

    def _local_path(self) -> str:
        return f"{self._using.settings.pod_name}:{self.path}" if self.progress.captured else ""

    def _publish(self, path: str, *conditions: Condition) -> None:
        started = self.status.condition(STARTED)
        if started.status != "True":
            started = condition(STARTED, True, "Started")
        self.status = PacketCaptureStatus(
            self.status.node_name, self.progress.captured, self.progress.dropped, path, [started, *conditions]
        )
        self._on_status()

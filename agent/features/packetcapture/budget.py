"""Share a Node's recorder processes and disk space between the administrator and the Namespaces."""

from __future__ import annotations

import math

from agent.config import AgentConfig
from agent.config.limits import SHARED_RESOURCES
from apis import pcapng
from apis.antrea.packetcaptures import PacketCapture
from runtime.quota import Quota

MAX_RUNNING = 16
_MIB = 1 << 20
_NAMESPACE_SIZE = "namespaceLimits.packetCaptureSize"


class Budget:
    """A running capture holds the space that its file may need; a finished one holds what it uses."""

    def __init__(self, config: AgentConfig) -> None:
        limits, total = config.namespace_limits, config.packet_capture.max_total_size
        self._file_limit = config.packet_capture.max_file_size, "packetCapture.maxFileSize"
        # Half of the Namespace's space stays free for the files of its finished captures.
        self._team_limit = max(1, limits.packet_capture_size // (2 * limits.packet_captures)), _NAMESPACE_SIZE
        self._running = Quota(
            "running captures on this Node",
            capacity=MAX_RUNNING,
            reserved=MAX_RUNNING // 2,
            per_namespace=limits.packet_captures,
            setting="namespaceLimits.packetCaptures",
        )
        self._space = Quota(
            "MiB for capture files on this Node",
            capacity=total,
            reserved=total // 2,
            per_namespace=limits.packet_capture_size,
            setting=_NAMESPACE_SIZE,
        )
        SHARED_RESOURCES.track("packet_captures", self._running.usage)
        SHARED_RESOURCES.track("packet_capture_space", self._space.usage)

    def start(self, request: PacketCapture) -> tuple[int, str]:
        """Reserve room. Return the file's limit in MiB and its configuration key. Raises QuotaExceeded."""
        limit, setting = min(self._file_limit, self._team_limit) if request.owner else self._file_limit
        largest = (request.spec.capture_config.first_n.number + 1) * pcapng.MAX_BLOCK
        self._running.check(request.owner)
        self._space.acquire(request.metadata.uid, request.owner, min(limit, math.ceil(largest / _MIB)))
        self._running.acquire(request.metadata.uid, request.owner)
        return limit, setting

    def finish(self, request: PacketCapture, size: int) -> None:
        """Hold only ``size`` bytes from now on."""
        self._running.release(request.metadata.uid)
        self._space.acquire(request.metadata.uid, request.owner, math.ceil(size / _MIB), force=True)

    def release(self, request: PacketCapture) -> None:
        self._running.release(request.metadata.uid)
        self._space.release(request.metadata.uid)

"""Queue the packet-ins of one category, and serve Namespaces round-robin."""

from __future__ import annotations

from collections import deque

from agent.datapath.openflow.codec.events import PacketIn
from runtime.quota import CLUSTER, Usage
from runtime.ratequota import RateQuota

QUEUE_BYTES = 16 << 20
BURST = 2  # seconds' worth of packets that may arrive at once, and that may wait


class PacketQueue:
    """A rate- and size-limited packet queue. Cluster-scoped policies get ``rate`` and QUEUE_BYTES. All
    Namespaces share a second budget of the same size, of which each may use ``percent``.
    """

    def __init__(self, rate: int, percent: int) -> None:
        self._rates = RateQuota(rate, namespace_rate(rate, percent), BURST)
        self._min_size = QUEUE_BYTES // (BURST * rate) or 1  # bounds the number of small packets
        self._namespace_bytes = QUEUE_BYTES * percent // 100
        self._packets: dict[str, deque[tuple[PacketIn, int]]] = {}  # each with the bytes that it counts for
        self._turns: deque[str] = deque()
        self._bytes: dict[str, int] = {}
        self._shared_bytes = 0  # of all Namespaces

    def __bool__(self) -> bool:
        return bool(self._turns)

    def put(self, packet: PacketIn, namespace: str) -> bool:
        """Queue a packet. Return False if it exceeds a limit."""
        used = self._bytes.get(namespace, 0)
        if namespace == CLUSTER:
            full = used >= QUEUE_BYTES
        else:
            full = used >= self._namespace_bytes or self._shared_bytes >= QUEUE_BYTES
        if full or not self._rates.take(namespace):
            return False
        if not used:
            self._packets[namespace] = deque()
            self._turns.append(namespace)
        size = max(len(packet.properties), self._min_size)
        self._packets[namespace].append((packet, size))
        self._bytes[namespace] = used + size
        if namespace != CLUSTER:
            self._shared_bytes += size
        return True

    def take(self) -> PacketIn:
        namespace = self._turns.popleft()
        packet, size = self._packets[namespace].popleft()
        self._bytes[namespace] -= size
        if namespace != CLUSTER:
            self._shared_bytes -= size
        if self._packets[namespace]:
            self._turns.append(namespace)
        else:
            del self._packets[namespace], self._bytes[namespace]
        return packet

    def usage(self) -> Usage:
        largest = max((used for name, used in self._bytes.items() if name != CLUSTER), default=0)
        return Usage(sum(self._bytes.values()), 2 * QUEUE_BYTES, largest)


def namespace_rate(rate: int, percent: int) -> int:
    return max(1, rate * percent // 100)

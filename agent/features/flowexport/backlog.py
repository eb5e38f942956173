"""Queue the connections that are pending for one collector, and build their records when due.

Records are built only as fast as the collector accepts them. A waiting connection occupies one entry, and its
next record covers all traffic since the last one.
"""

from __future__ import annotations

import itertools
from collections import deque
from collections.abc import Collection, Iterator, Sized

import msgspec

from agent.features.flowexport import clock
from agent.features.flowexport.checkpoint import MAX_CONNECTIONS, Checkpoint
from agent.features.flowexport.connection import CLOSED, Connection, Counts, Way
from agent.features.flowexport.metrics import Loss, Losses
from agent.features.flowexport.shards import Sharded
from apis.flow.outcome import HANDSHAKE_TIMEOUT
from apis.flow.record import EndReason, Flow
from apis.structs import plain_stores

SPARE = 100_000  # connections that may wait, beyond as many as conntrack has
HTTP_BYTES = 16 << 20  # of all requests that wait
HTTP_RECORD = 16_000  # of those in one record
BATCH = 256
CLOSING_POLLS = 2  # how long a due record of a closed connection may wait to become its final record

_IDLE, _ACTIVE, _END = map(int, EndReason)
_ICMP = (1, 58)  # Open vSwitch has type and code in the place of ports


@plain_stores
class _Waiting(msgspec.Struct, gc=False):
    sent: Counts
    since: float  # of its oldest change that has not been sent; 0: there is none
    requests: list[str] | None = None


class Backlog:
    def __init__(self, active: float, idle: float, protocols: Collection[int], losses: Losses) -> None:
        self.living: Sized = ()  # the connections in conntrack
        self.previous = Checkpoint()  # of the previous agent, for the first poll
        self.configure(active, idle, protocols)
        self._losses = losses
        self._waiting = Sharded[Connection, _Waiting]()
        self._turns: deque[Connection] = deque()  # the same; this can be gone through while it changes
        self._http_bytes = 0

    def configure(self, active: float, idle: float, protocols: Collection[int]) -> None:
        """Set the active and idle timeouts in seconds, and the protocols to export (empty for all)."""
        self._active, self._idle = active, idle
        self._protocols = protocols

    def __len__(self) -> int:
        return len(self._turns)

    def touch(self, connection: Connection, sent: Counts | None = None) -> None:
        """Queue a changed connection. Call this before updating its counts, or give the exported ones."""
        shard = self._waiting.of(connection)
        waiting = shard.get(connection)
        if waiting is not None:
            waiting.since = waiting.since or connection.changed
        elif self._protocols and connection.asked[0] not in self._protocols:
            return
        elif len(self._turns) < SPARE or len(self._turns) < SPARE + len(self.living):
            shard[connection] = _Waiting(sent or connection.counts, connection.changed)
            self._turns.append(connection)
        else:
            self._losses.count(Loss.BACKLOG)

    def add_request(self, connection: Connection, request: str) -> None:
        """Attach an HTTP request, encoded as a JSON member of httpVals, to the connection's next record."""
        self.touch(connection)
        if (waiting := self._waiting.of(connection).get(connection)) is None:
            return
        if self._http_bytes + len(request) > HTTP_BYTES:
            self._losses.count(Loss.HTTP)
            return
        self._http_bytes += len(request)
        waiting.requests = waiting.requests or []
        waiting.requests.append(request)

    def due(self, polled: float, interval: float) -> Iterator[list[Flow]]:
        """Yield the records that are due after the poll at ``polled``, in batches that may be empty."""
        epoch = clock.epoch()
        # A change is up to one interval old when it is noticed, and polls are not punctual.
        active = polled - self._active + 1.5 * interval
        idle = polled - max(self._idle, interval) + 0.5 * interval
        overdue = polled - HANDSHAKE_TIMEOUT
        batch: list[Flow] = []
        for turn in range(1, len(self._turns) + 1):
            connection = self._turns.popleft()
            shard = self._waiting.of(connection)
            waiting, reason = shard[connection], 0
            if connection.gone:
                reason = _END
            elif connection.state in CLOSED:
                if connection.changed < polled:  # its last counts and requests have had time to come
                    reason = _END
                elif 0 < waiting.since <= active - CLOSING_POLLS * interval:
                    reason = _ACTIVE
            # An idle record of a SYN means that it was not answered, so it waits until that is clear.
            elif connection.changed <= idle and (
                connection.state != "SYN_SENT" or connection.start <= overdue
            ):
                reason = _IDLE
            elif 0 < waiting.since <= active:
                reason = _ACTIVE
            if reason:
                batch.append(_record(connection, waiting.sent, reason, epoch))
                if waiting.requests:
                    batch[-1:] = self._with_requests(batch[-1], waiting.requests)
                waiting.sent, waiting.since, waiting.requests = connection.counts, 0.0, None
            if reason in (_END, _IDLE):
                del shard[connection]
            else:
                self._turns.append(connection)
            if turn % BATCH == 0:
                yield batch
                batch = []
        yield batch

    def checkpoint(self, polled: float) -> Checkpoint:
        """Return the state of the export. Call it once the records of ``due`` for that poll are sent."""
        waiting: dict[Way, tuple[float, Counts]] = {}
        for each in itertools.islice(reversed(self._turns), MAX_CONNECTIONS):  # the newest first
            if each.allowed:
                waiting.setdefault(each.asked, (each.start, self._waiting.of(each)[each].sent))
        return Checkpoint(polled, waiting)

    def _with_requests(self, flow: Flow, requests: list[str]) -> list[Flow]:
        """Add HTTP requests to a record. Any overflow goes into extra records with zero delta counts."""
        self._http_bytes -= sum(map(len, requests))
        parts, size = [list[str]()], 0
        for request in requests:
            if size and size + len(request) > HTTP_RECORD:
                parts.append([])
                size = 0
            parts[-1].append(request)
            size += len(request) + 1
        flow.app_protocol_name = "http"
        flows = [msgspec.structs.replace(flow, http_vals="{" + ",".join(part) + "}") for part in parts]
        for earlier, later in itertools.pairwise(flows):
            earlier.flow_end_reason = _ACTIVE
            later.packet_delta_count = later.reverse_packet_delta_count = 0
            later.octet_delta_count = later.reverse_octet_delta_count = 0
        return flows


def _record(connection: Connection, sent: Counts, reason: int, epoch: float) -> Flow:
    assert connection.names is not None
    flow = msgspec.structs.replace(connection.names)
    if flow.protocol_identifier in _ICMP:
        flow.destination_transport_port = 0
    elif not flow.source_transport_port:
        flow.source_transport_port = connection.asked[2]
    flow.flow_start_seconds = int(connection.start + epoch)
    flow.flow_end_seconds = int(max(connection.start, connection.changed) + epoch)
    flow.flow_end_reason, flow.tcp_state = reason, connection.state
    packets, octets, reverse_packets, reverse_octets = connection.counts
    flow.packet_total_count, flow.octet_total_count = packets, octets
    flow.reverse_packet_total_count, flow.reverse_octet_total_count = reverse_packets, reverse_octets
    if packets >= sent[0] and octets >= sent[1]:  # the counters may have been reset
        flow.packet_delta_count, flow.octet_delta_count = packets - sent[0], octets - sent[1]
    if reverse_packets >= sent[2] and reverse_octets >= sent[3]:
        flow.reverse_packet_delta_count = reverse_packets - sent[2]
        flow.reverse_octet_delta_count = reverse_octets - sent[3]
    return flow

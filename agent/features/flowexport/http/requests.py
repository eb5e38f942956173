"""Convert Suricata's HTTP events into ``httpVals`` members, and queue them until a poll finds their
connection.
"""

from __future__ import annotations

import functools
import ipaddress
import json
import time
from collections import deque

import msgspec

from agent.datapath.openflow.codec.fields import PROTO_TCP
from agent.features.flowexport.connection import Connection, Way, reverse
from agent.features.flowexport.metrics import Loss, Losses
from agent.features.flowexport.shards import Sharded
from agent.features.flowexport.tracker import Tracker
from runtime.pace import Pace

WAITING = 16 << 20  # bytes
# Bytes of each text as JSON; what is longer ends in three dots.
LIMITS = {
    "hostname": 256,
    "url": 1024,
    "http_user_agent": 256,
    "http_content_type": 128,
    "http_method": 32,
    "protocol": 32,
}


class _Request(msgspec.Struct):
    hostname: str = ""
    url: str = ""
    http_user_agent: str = ""
    http_content_type: str = ""
    http_method: str = ""
    protocol: str = ""
    status: int = 0
    length: int = 0


class _Event(msgspec.Struct):
    src_ip: str
    src_port: int
    dest_ip: str
    dest_port: int
    http: _Request
    tx_id: int = 0


_decode = msgspec.json.Decoder(_Event).decode
_encode = json.JSONEncoder(separators=(",", ":")).encode  # to ASCII, so that characters are bytes


class Requests:
    def __init__(self, tracker: Tracker, losses: Losses) -> None:
        self._tracker = tracker
        self._losses = losses
        self._connections = Sharded[Way, Connection]()
        self._waiting: deque[tuple[float, Way, str]] = deque()
        self._bytes = 0
        tracker.by_way = self._connections

    def take(self, line: bytes) -> None:
        if not self._tracker.backlogs:
            return
        try:
            event = _decode(line.decode(errors="replace"))
            way = PROTO_TCP, _packed(event.src_ip), event.src_port, _packed(event.dest_ip), event.dest_port
        except (msgspec.MsgspecError, ValueError):
            self._losses.count(Loss.HTTP)
            return
        values = msgspec.structs.asdict(event.http)
        for name, limit in LIMITS.items():
            values[name] = _cut(values[name], limit)
        request = f'"{event.tx_id}":{_encode(values)}'
        if self._bytes + len(request) > WAITING:
            self._losses.count(Loss.HTTP)
            return
        self._bytes += len(request)
        self._waiting.append((time.monotonic(), way, request))

    async def join(self) -> None:
        """Attach the requests that arrived before the last poll to their connections."""
        pace = Pace()
        while self._waiting and self._waiting[0][0] <= self._tracker.now:
            _, way, request = self._waiting.popleft()
            self._bytes -= len(request)
            shard, back = self._connections.of, reverse(way)
            if connection := shard(way).get(way) or shard(back).get(back):
                for backlog in self._tracker.backlogs:
                    backlog.add_request(connection, request)
            else:
                self._losses.count(Loss.HTTP)
            if pace.due():
                await pace.yield_to_loop()


def _cut(text: str, limit: int) -> str:
    kept = text[:limit]
    while (size := len(_encode(kept)) - 2) > limit:
        kept = kept[: len(kept) * limit // size]
    return text if kept == text else kept[:-3] + "..."


@functools.lru_cache(4096)
def _packed(address: str) -> bytes:
    return ipaddress.ip_address(address).packed

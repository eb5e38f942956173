"""Count each connection's packets and bytes on the userspace datapath, whose conntrack has no accounting.

The first packet learns one counting flow per direction. A learned flow is visible only after recirculation,
so that packet learns before the conntrack commit and is counted after it. The flows have no timeout: the
agent deletes them when the conntrack entry is gone.
"""

from __future__ import annotations

import functools
import struct
import time
from collections.abc import Iterator

import msgspec

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import learn, messages
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, NO_DROP, NORMAL, Builder
from agent.datapath.pipeline.client import FlowProgrammer
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.entry import families
from agent.features.flowexport.connection import NOTHING, Counts, Way
from agent.features.flowexport.flows import detour
from runtime import log
from runtime.pace import Pace, paced

logger = log.get(__name__)

ETHERNET = 14  # bytes of each packet that flows count and conntrack would not
_WAY = {
    4: (f.CT_NW_PROTO, f.CT_NW_SRC, f.CT_TP_SRC, f.CT_NW_DST, f.CT_TP_DST),
    6: (f.CT_NW_PROTO, f.CT_IPV6_SRC, f.CT_TP_SRC, f.CT_IPV6_DST, f.CT_TP_DST),
}
# Fields of a flow description: its length and match length; then its age, packets and bytes.
_LENGTHS = struct.Struct("!H24xH").unpack_from
_STATISTICS = struct.Struct("!8xII16xQ4xQ").unpack_from
# The matches as Open vSwitch writes them, by length: ct_state, addresses, protocol, ports.
_MATCHES = {form.size: form for form in (struct.Struct(f"!10xI8x{n}s4x{n}s4xB4xH4xH") for n in (4, 16))}


class Counter(msgspec.Struct, gc=False):
    start: float
    matches: list[bytes]
    counts: Counts = NOTHING


class Counters:
    def __init__(self, programmer: FlowProgrammer, most: int) -> None:
        """Set up counting for up to ``most`` concurrent connections."""
        self._programmer = programmer
        self._build = programmer.builder(Category.FLOW_EXPORT)
        self._most = most
        self._full = False

    def want(self, on: bool) -> None:
        self._programmer.set_flows(
            "counters", list(_flows(self._build, self._most)) if on and self._most else []
        )

    async def read(self) -> dict[Way, Counter]:
        """Read all counters by 5-tuple (ICMP: type and code). Raises ProgrammerError or OpenFlowError."""
        found: dict[Way, Counter] = {}
        parts = await self._programmer.describe(t.COUNTERS, Category.FLOW_EXPORT)
        now = time.monotonic()
        async for part in paced(parts):
            _read(part, now, found)
        await self._limit(len(found))
        return found

    async def remove(self, counters: dict[Way, Counter]) -> None:
        """Delete these counting flows, best effort. The next ``read`` finds any that remain."""
        head, pace = self._build.key(t.COUNTERS, NORMAL), Pace()
        delete = functools.partial(messages.flow_mod, command=messages.FlowCommand.DELETE_STRICT)
        while counters:
            for match in counters.popitem()[1].matches:
                self._programmer.send(functools.partial(delete, key=head + match))
            if pace.due():
                await pace.yield_to_loop()

    async def _limit(self, used: int) -> None:
        """Disable learning while the table is full, because OVS does not cache flows whose learn fails."""
        full = used > 0.9 * self._most if self._full else used >= self._most > 0
        if full != self._full:
            self._full = full
            if full:
                logger.warning(
                    "New connections are exported without counts while %d others are counted; "
                    "raise flowExporter.maxCountedConnections", self._most,
                )  # fmt: skip
            self._programmer.set_flows(
                "counters-full", [self._build.flow(t.COUNTER_LEARNING, HIGH, do=(NO_DROP,))] if full else []
            )
            await self._programmer.commit()


def _read(part: bytes, now: float, found: dict[Way, Counter]) -> None:
    offset = 0
    while offset < len(part):
        length, matched = _LENGTHS(part, offset)
        match = part[offset + 28 : offset + 24 + matched]
        seconds, nanoseconds, packets, octets = _STATISTICS(part, offset + 24 + matched + -matched % 8)
        offset += length
        state, source, destination, protocol, source_port, port = _MATCHES[len(match)].unpack(match)
        way = protocol, source, source_port, destination, port
        if (counter := found.get(way)) is None:
            counter = found[way] = Counter(now - seconds - nanoseconds / 1e9, [])
        counter.matches.append(match)
        counted = packets, max(0, octets - ETHERNET * packets)
        counter.counts = counter.counts[:2] + counted if state & f.CT_RPL else counted + counter.counts[2:]


def _flows(build: Builder, most: int) -> Iterator[Flow]:
    visit, learning = (a.resubmit(build.layout.number(table)) for table in (t.COUNTERS, t.COUNTER_LEARNING))
    count, uncounted = (r.COUNTED.load(1), visit), r.COUNTED.match(0)
    prepare, unprepared = (learning, r.HAS_COUNTER.load(1)), r.HAS_COUNTER.match(0)
    for version in families(build.layout):
        ip = m.ip(version)
        both = tuple(_learn(build, version, state, most) for state in (f.CT_TRK, f.CT_TRK | f.CT_RPL))
        yield build.flow(t.COUNTER_LEARNING, NORMAL, ip, m.ct_state("-inv+trk"), unprepared, do=both)
        new = (ip, m.ct_state("+new+trk"), m.exact(f.CT_ZONE, r.ZONE[version]), r.OPENING.match(0))
        yield detour(build, t.CONNTRACK_COMMIT, *new, unprepared, do=prepare)
        yield detour(build, t.OUTPUT, *new, uncounted, r.OUTPUT.match(r.TO_PORT), do=count)
        if t.SNAT in build.layout:  # behind it, packets are those of another zone's connection
            yield detour(build, t.SNAT_MARK, *new, unprepared, r.SERVICE_MARK.match(1), do=prepare)
            yield detour(build, t.SNAT, *new, uncounted, r.SNAT_MARK.match(1), do=count)
        # A client's packet that comes back from Suricata has been here before.
        for later in (m.ct_state("+est+rpl+trk"),), (m.ct_state("+est-rpl+trk"), r.L7_BEHIND.match(0)):
            yield detour(build, t.CONNTRACK_STATE, ip, *later, uncounted, do=(*count, learning))


def _learn(build: Builder, version: int, state: int, most: int) -> bytes:
    return learn.learn(
        build.layout.number(t.COUNTERS),
        learn.match_value(f.ETH_TYPE, f.ETH_IPV4 if version == 4 else f.ETH_IPV6),
        learn.match_bits(f.CT_STATE, state >> 3, 3, 5),  # rpl, inv, trk
        *(learn.match_field(field, field) for field in _WAY[version]),
        learn.load_value(r.HAS_COUNTER.field, 1, r.HAS_COUNTER.first, r.HAS_COUNTER.last),
        priority=NORMAL,
        cookie=build.cookie,
        flags=learn.DELETE_LEARNED,
        limit=2 * most,
    )

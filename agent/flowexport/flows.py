"""What the pipeline tells the flow exporter: which connections are allowed, and which packets denied."""

from __future__ import annotations

from collections.abc import Iterator

from agent.openflow.codec import actions as a
from agent.openflow.codec import fields as f
from agent.openflow.codec import match as m
from agent.openflow.codec.flow import Flow
from agent.openflow.packetins import CONTROLLER_ID, Category
from agent.pipeline import registers as r
from agent.pipeline import tables as t
from agent.pipeline.building import HIGH, NORMAL, Builder
from agent.pipeline.entry import families
from agent.pipeline.telling import DENIED_METER, STORE_DENIED

_FIRST = HIGH + 60  # before every other feature


def detour(build: Builder, table: t.Table, *match: bytes, do: tuple[bytes, ...], above: int = 0) -> Flow:
    """Does something before the table's own flows get the packet. ``do`` has to make ``match`` false."""
    return build.flow(table, _FIRST + above, *match, do=(*do, a.resubmit(build.layout.number(table))))


def static(build: Builder, metered: bool, on: bool) -> Iterator[Flow]:
    """``on``: there is a destination."""
    up = a.controller(CONTROLLER_ID, bytes((Category.DENIED,)))
    copy = a.clone((a.meter(DENIED_METER) if metered else b"") + up) if on else b""
    denied = (r.OUTPUT.match(r.TO_CONTROLLER), STORE_DENIED.match(1))
    yield detour(build, t.OUTPUT, *denied, do=(copy, STORE_DENIED.load(0)))
    marks = a.move(f.REG[0], f.CT_MARK, (r.PKT_SOURCE.first, r.PKT_SOURCE.last)) + r.ALLOWED_MARK.load(1)
    for version in families(build.layout):
        commit = a.ct(r.ZONE[version], table=build.layout.number(t.OUTPUT), commit=True, execute=marks)
        new = (m.ip(version), m.ct_state("+new+trk"), r.SNAT_MARK.match(0))
        yield build.flow(t.CONNTRACK_COMMIT, NORMAL + 1, *new, do=(commit,))


def waking(build: Builder) -> Iterator[Flow]:
    """Kernel datapath: the first packet of a connection that is asleep brings it into the next poll."""
    clear = r.ASLEEP_MARK.load(0) + r.TURN_MARK.load(0)
    for version in families(build.layout):
        wake = a.clone(a.ct(r.ZONE[version], commit=True, execute=clear))  # the packet keeps its state
        asleep = (m.ip(version), m.ct_state("-inv+trk"), r.ASLEEP_MARK.match(1), r.WOKEN.match(0))
        yield detour(build, t.CONNTRACK_STATE, *asleep, do=(wake, r.WOKEN.load(1)))

"""OpenFlow flows that mark allowed connections and copy denied packets for the flow exporter."""

from __future__ import annotations

from collections.abc import Iterator

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.packetins import CONTROLLER_ID, Category
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, NORMAL, Builder
from agent.datapath.pipeline.entry import families
from agent.datapath.pipeline.packet_in_flows import DENIED_METER, STORE_DENIED
from apis.flow.words import WITHOUT_POLICY

_FIRST = HIGH + 60  # before every other feature


def detour(build: Builder, table: t.Table, *match: bytes, do: tuple[bytes, ...], above: int = 0) -> Flow:
    """Return a top-priority flow that runs ``do`` and resubmits. ``do`` must make ``match`` false."""
    return build.flow(table, _FIRST + above, *match, do=(*do, a.resubmit(build.layout.number(table))))


def static(build: Builder, metered: bool, on: bool) -> Iterator[Flow]:
    """Yield the flows that mark allowed connections and, if ``on``, send denied packets to the agent."""
    up = a.controller(CONTROLLER_ID, bytes((Category.DENIED,)))
    copy = a.clone((a.meter(DENIED_METER) if metered else b"") + up) if on else b""
    denied = (r.OUTPUT.match(r.TO_CONTROLLER), STORE_DENIED.match(1))
    yield detour(build, t.OUTPUT, *denied, do=(copy, STORE_DENIED.load(0)))
    again = a.resubmit(build.layout.number(t.DROPPED))
    for reason in WITHOUT_POLICY if on else ():  # below Traceflow's flows, whose packets get no record
        dropped = r.DROP_REASON.match(reason.code), r.DROP_COPIED.match(0)
        yield build.flow(t.DROPPED, NORMAL + 1, *dropped, do=(copy, r.DROP_COPIED.load(1), again))
    marks = a.move(f.REG[0], f.CT_MARK, (r.PKT_SOURCE.first, r.PKT_SOURCE.last)) + r.ALLOWED_MARK.load(1)
    for version in families(build.layout):
        commit = build.commit(version, t.OUTPUT, marks)
        new = (m.ip(version), m.ct_state("+new+trk"), r.SNAT_MARK.match(0))
        yield build.flow(t.CONNTRACK_COMMIT, NORMAL + 1, *new, do=(commit,))


def waking(build: Builder) -> Iterator[Flow]:
    """Yield kernel datapath flows that clear a connection's idle mark when a packet arrives.

    Most conntrack polls skip connections with that mark, so clearing it includes them in the next poll.
    """
    clear = r.ASLEEP_MARK.load(0) + r.TURN_MARK.load(0)
    for version in families(build.layout):
        wake = a.clone(a.ct(r.ZONE[version], commit=True, execute=clear))  # the packet keeps its state
        asleep = (m.ip(version), m.ct_state("-inv+trk"), r.ASLEEP_MARK.match(1), r.WOKEN.match(0))
        yield detour(build, t.CONNTRACK_STATE, *asleep, do=(wake, r.WOKEN.load(1)))

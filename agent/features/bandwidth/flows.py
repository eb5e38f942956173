"""Build the meters that limit a Pod's bandwidth, and the flows that send its packets through them."""

from __future__ import annotations

from collections.abc import Iterator

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.codec.messages import METER_BURST, METER_KBPS, Meter
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, NORMAL, Builder
from agent.datapath.pipeline.entry import entrances
from agent.datapath.pipeline.namespace_meters import EGRESS_BANDWIDTH_METERS, INGRESS_BANDWIDTH_METERS
from agent.features.bandwidth.annotations import Limits

# A meter drops packets instead of queuing them. TCP then pauses for 200 ms or more, and catches up only if
# the meter has saved the allowance of that time.
BURST_SECONDS = 0.5
MIN_BURST = 2048  # kilobits; four packets of 64 kB, as segmentation offload sends them
_MAX_RATE = 2**32 - 1  # kilobits per second
_BEFORE_OUTPUT = HIGH + 65  # above the flows that copy a packet or divert it to Suricata


def _meter(number: int, bits_per_second: int) -> Meter:
    rate = min(bits_per_second // 1000, _MAX_RATE)
    return Meter(number, rate, max(int(rate * BURST_SECONDS), MIN_BURST), METER_KBPS | METER_BURST)


def meters(port: int, limits: Limits) -> Iterator[Meter]:
    if limits.egress:
        yield _meter(EGRESS_BANDWIDTH_METERS[port], limits.egress)
    if limits.ingress:
        yield _meter(INGRESS_BANDWIDTH_METERS[port], limits.ingress)


def flows(build: Builder, port: int, limits: Limits) -> Iterator[Flow]:
    """Yield the flows for the Pod at an OVS port. They match nothing that the Pod can choose."""
    if limits.egress:
        meter = a.meter(EGRESS_BANDWIDTH_METERS[port])
        for protocol, table in entrances(build.layout):
            yield build.flow(
                t.ROOT_CLASSIFIER, NORMAL + 1, protocol, m.in_port(port), do=(meter,), goto=table
            )
    if limits.ingress:
        # After the policies, so that denied packets do not use up the limit.
        pending = (r.TARGET_PORT.match(port), r.METERED.match(0))
        metered = a.meter(INGRESS_BANDWIDTH_METERS[port]) + r.METERED.load(1)
        again = a.resubmit(build.layout.number(t.OUTPUT))
        yield build.flow(t.OUTPUT, _BEFORE_OUTPUT, r.OUTPUT.match(r.TO_PORT), *pending, do=(metered, again))
        if (table := t.MULTICAST_INGRESS_POD_METRIC) in build.layout:
            # The meter must drop only this receiver's copy.
            copy = a.clone(metered + a.resubmit(build.layout.number(table)))
            yield build.flow(table, NORMAL + 1, *pending, do=(copy,))

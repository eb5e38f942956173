"""Decide which observations are violations. docs/reference/chaos.md lists the same exceptions."""

from __future__ import annotations

import enum
import statistics
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from tests.chaos.schedule import AGENTS, AGGREGATOR, NODE_CHANGES, NODES, REGISTRATIONS, Fault

EGRESS_NODES = {"node-2", "node-3"}  # as in manifests/features.yaml
# After these faults, another node must take the Egress IPs of the target.
NODE_LOSSES = {"power-off", "cut-underlay", "ovs-gone", *NODE_CHANGES}
MIN_SAMPLES = 12
# The growth that counts as flat, by the last word of a measurement's name: (absolute, fraction).
TOLERANCES = {"memory": (4096, 0.05), "descriptors": (4, 0.0), "disk": (256, 0.0), "counters": (0, 0.25)}


class Symptom(enum.StrEnum):
    LEAK = "a denied packet passed"
    WRONG_ANSWER = "the wrong Pod answered, or the source address was wrong"
    BROKEN = "an established connection broke"
    UNAVAILABLE = "a new connection failed"


class Needs(enum.Flag):
    """What a path depends on, in addition to Open vSwitch on its nodes."""

    NOTHING = 0
    UNDERLAY = enum.auto()
    EGRESS_IP = enum.auto()
    EGRESS_LIST = enum.auto()
    STRICT_EGRESS = enum.auto()
    SURICATA = enum.auto()
    DNS_INTERCEPTION = enum.auto()
    MULTICAST = enum.auto()
    NODE_POLICY = enum.auto()


@dataclass(frozen=True)
class Route:
    """The nodes that a path needs, and the mechanisms that it uses. An Egress IP needs no particular node."""

    nodes: frozenset[str]
    needs: Needs = Needs.NOTHING
    pods: frozenset[str] = frozenset()  # the nodes with a Pod at an end of the path
    addressed: str = ""  # the node whose own address is part of the connections


def exception_for(symptom: Symptom, route: Route, faults: Iterable[Fault]) -> str | None:
    """Return why one of the faults must cause the symptom, or None if the symptom is a violation."""
    faults = list(faults)
    if symptom is Symptom.LEAK:
        boot = (Fault(kind, node) for kind in ("reboot", "flush-nftables") for node in route.nodes & {*NODES})
        if Needs.NODE_POLICY in route.needs and all(each in faults for each in boot):
            return "a booting node has no protected copy of its saved rules until its agent has started"
        return None
    if Needs.EGRESS_IP in route.needs and (reason := _egress_exception(symptom, route, faults)):
        return reason
    if symptom is Symptom.WRONG_ANSWER:
        return None
    reasons = (_exception(symptom, route, fault) for fault in faults if fault.host in route.nodes)
    return next(filter(None, reasons), None)


def _egress_exception(symptom: Symptom, route: Route, faults: Sequence[Fault]) -> str | None:
    lost = {fault.host for fault in faults if fault.kind in NODE_LOSSES} & EGRESS_NODES
    if symptom is Symptom.WRONG_ANSWER:
        is_empty = lost == EGRESS_NODES and any(fault.kind in REGISTRATIONS for fault in faults)
        if is_empty and Needs.STRICT_EGRESS not in route.needs:
            return "Pods use their node's address while no node is eligible for the Egress IP"
        return None
    agents = (fault for fault in faults if fault.target in AGENTS)
    without_agent = {fault.host for fault in agents if fault.kind in ("kill", "stop", "freeze")}
    if lost and lost | without_agent >= EGRESS_NODES:
        return "no node of the pool can take the Egress IP"
    readdressed = {fault.host for fault in faults if fault.kind in ("change-address", *REGISTRATIONS)}
    if symptom is Symptom.UNAVAILABLE and readdressed & EGRESS_NODES:
        return "the tunnels to its node are replaced"
    return None


def _exception(symptom: Symptom, route: Route, fault: Fault) -> str | None:
    needs = route.needs
    if fault.kind in ("power-off", "reboot"):
        return "its node lost power"
    if fault.replaces_pods and fault.host in route.pods:
        return "its Pod was replaced"
    if fault.kind in ("change-address", *REGISTRATIONS) and fault.host == route.addressed:
        return "it used a former address of its node"
    if fault.kind == "rollback" and Needs.SURICATA in needs:
        return "another release restarts Suricata with its own scripts"
    if symptom is Symptom.BROKEN:
        return None
    if fault.kind == "ovs-gone":
        return "the userspace datapath is part of ovs-vswitchd"
    if fault.kind in ("cut-underlay", "partition") and Needs.UNDERLAY in needs:
        return "its link is cut"
    if fault.kind in ("change-address", *REGISTRATIONS) and Needs.UNDERLAY in needs:
        return "the tunnels to its node are replaced"
    if fault.kind == "rollback" and Needs.DNS_INTERCEPTION in needs:
        return "the older release holds DNS responses while it restarts"
    if fault.kind == "freeze" and Needs.DNS_INTERCEPTION in needs:
        return "Open vSwitch takes 3 seconds to notice a frozen agent"
    return None


def levels(name: str, values: Sequence[int]) -> tuple[int, int]:
    """Return the minimums of the second and the last quarter, which ignores warm-up and peaks.

    Two measurements also have dips, so their medians are compared: counter flows, because outages end
    connections, and the aggregator's memory, because DuckDB releases some at irregular times.
    """
    level = statistics.median_low if name.endswith((" counters", f"{AGGREGATOR} memory")) else min
    quarter = max(1, len(values) // 4)
    return level(values[quarter : 2 * quarter] or values), level(values[-quarter:])


def growth(series: Mapping[str, Sequence[int]]) -> list[str]:
    """Return a message for each measurement that has enough samples and is not flat."""
    messages = []
    for name, values in series.items():
        early, late = levels(name, values)
        absolute, fraction = TOLERANCES.get(name.split()[-1], (0, 0.0))
        if len(values) >= MIN_SAMPLES and late - early > max(absolute, fraction * early):
            messages.append(f"{name} grew from {early} to {late}")
    return messages


def expected_restarts(fault: Fault, process: str) -> int:
    """Return how often the fault itself restarts the process."""
    if fault.kind in ("power-off", "reboot"):
        return int(process.startswith(f"{fault.target}/"))
    if fault.kind in ("change-address", *REGISTRATIONS):
        return int(process == f"{fault.target}/kubelet")
    if fault.kind == "ovs-gone":
        return int(process.startswith(f"{fault.target}/ovs"))
    restarts = {"kill": 1, "stop": 1, "stop-multicluster": 1, "rollback": 2}
    return restarts.get(fault.kind, 0) if process == fault.target else 0

"""Decide which observations are violations. docs/reference/chaos.md lists the same exceptions."""

from __future__ import annotations

import enum
import statistics
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from tests.chaos.schedule import AGENTS, AGGREGATOR, NODE_CHANGES, REGISTRATIONS, Fault

EGRESS_NODES = {"node-2", "node-3"}  # as in manifests/features.yaml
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
    NFTABLES = enum.auto()
    EGRESS_IP = enum.auto()
    EGRESS_LIST = enum.auto()
    STRICT_EGRESS = enum.auto()
    SURICATA = enum.auto()
    DNS_INTERCEPTION = enum.auto()
    MULTICAST = enum.auto()
    NODE_POLICY = enum.auto()


@dataclass(frozen=True)
class Route:
    """The nodes that a path crosses, and the mechanisms that it uses."""

    nodes: frozenset[str]
    needs: Needs = Needs.NOTHING
    transit: str = ""  # the node with the Egress IP or the NodePort
    pods: frozenset[str] = frozenset()  # the nodes with a Pod at an end of the path
    addressed: str = ""  # the node whose own address is part of the connections
    endpoint: str = ""  # the node of the Pod behind a Service


def exception_for(symptom: Symptom, route: Route, faults: Iterable[Fault]) -> str | None:
    """Return why one of the faults must cause the symptom, or None if the symptom is a violation."""
    faults = list(faults)
    if symptom is Symptom.BROKEN and _fails_over_with_older_agent(route, faults):
        return "the older release does not copy the NAT state of an Egress IP"
    if symptom is Symptom.WRONG_ANSWER and _has_outdated_endpoint(route, faults):
        return "a rebooted node reused the address of an endpoint while another node could not learn that"
    if symptom is not Symptom.LEAK and Needs.EGRESS_IP in route.needs and _empties_egress_pool(faults):
        if Needs.STRICT_EGRESS not in route.needs:
            return "Pods use their node's address while no node is eligible for the Egress IP"
        if symptom is not Symptom.WRONG_ANSWER:
            return "a strict Egress drops traffic while no node is eligible for its addresses"
    faults = [fault for fault in faults if fault.host in route.nodes]
    restarting = {fault.host for fault in faults if fault.restarts_agent}
    without_agent = {fault.kind for fault in faults if fault.host in restarting}
    flushed = {fault.host for fault in faults if fault.kind == "flush-nftables"}
    rolled_back = {fault.host for fault in faults if fault.kind == "rollback"}
    unprotected = flushed & rolled_back and Needs.NFTABLES in route.needs
    if unprotected and symptom is not Symptom.WRONG_ANSWER:
        return "the older release does not protect its nftables rules"
    rebooted = {fault.host for fault in faults if fault.kind == "reboot"}
    if symptom is Symptom.LEAK and Needs.NODE_POLICY in route.needs and flushed & rebooted:
        return "a booting node has no protected copy of its saved rules until its agent has started"
    if symptom is Symptom.BROKEN and {"ovs-gone", "rollback"} <= without_agent:
        return "the older release stores no conntrack snapshot"
    reasons = (_exception(symptom, route, fault) for fault in faults)
    return next(filter(None, reasons), None)


def _has_outdated_endpoint(route: Route, faults: Sequence[Fault]) -> bool:
    proxies = route.nodes - {route.endpoint}
    targets = {"api", *proxies, *(f"{node}/antrea-agent" for node in proxies)}
    return Fault("reboot", route.endpoint) in faults and any(
        fault.kind in ("cut-management", "freeze", "stop") and fault.target in targets for fault in faults
    )


def _empties_egress_pool(faults: Sequence[Fault]) -> bool:
    outages = {"power-off", "cut-underlay", "ovs-gone", *NODE_CHANGES}
    lost = {fault.host for fault in faults if fault.kind in outages}
    return lost >= EGRESS_NODES and any(fault.kind in REGISTRATIONS for fault in faults)


def _fails_over_with_older_agent(route: Route, faults: Sequence[Fault]) -> bool:
    return (
        Needs.EGRESS_IP in route.needs
        and any(
            fault.kind in ("cut-underlay", "ovs-gone") and fault.host == route.transit for fault in faults
        )
        and any(fault.kind == "rollback" and fault.target in AGENTS for fault in faults)
    )


def _exception(symptom: Symptom, route: Route, fault: Fault) -> str | None:
    needs = route.needs
    if fault.kind == "rollback" and Needs.STRICT_EGRESS in needs and fault.host in route.pods:
        return "the older release ignores strictEnforcement"
    if symptom in (Symptom.LEAK, Symptom.WRONG_ANSWER):
        return None
    if fault.kind == "rollback" and Needs.EGRESS_LIST in needs:
        return "the older release does not assign the addresses in egressIPs"
    if fault.kind in ("power-off", "reboot"):
        return "its node lost power"
    if fault.replaces_pods and fault.host in route.pods:
        return "its Pod was replaced"
    if fault.kind in ("change-address", *REGISTRATIONS) and fault.host == route.addressed:
        return "it used a former address of its node"
    if fault.kind == "rollback" and Needs.SURICATA in needs:
        return "the older release starts its own Suricata"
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
    if fault.kind == "rollback" and Needs.MULTICAST in needs:
        return "the older release has no multicast"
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
    restarts = {"kill": 1, "stop": 1, "stop-multicluster": 1, "rollback": 3 if process in AGENTS else 2}
    return restarts.get(fault.kind, 0) if process == fault.target else 0

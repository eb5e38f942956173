"""Our flows are those of upstream v2.7.0, for whole nodes, line by line.

With AntreaProxy and Egress on, as the recorded agents had them, all tables have the same numbers and all
flows are there. What differs is listed in ``DIFFERENCES``; each entry must be needed by some recording. Where
a feature is off, what belongs to it is left out of the recording.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from agent.datapath.openflow.codec import text
from agent.datapath.openflow.codec.messages import Group
from agent.datapath.openflow.packetins import CONTROLLER_ID
from agent.datapath.pipeline import packet_in_flows
from agent.datapath.pipeline.building import Builder
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.desired import Desired
from agent.datapath.pipeline.entry import entry_flows
from agent.datapath.pipeline.pod_connectivity import ConnectivityFlows
from agent.datapath.pipeline.priorities import RulePriorities
from agent.datapath.pipeline.rule_flows import RuleFlows
from agent.datapath.pipeline.tables import Layout
from agent.features.egress.mark_flows import EgressMarkFlows
from agent.features.egress.model import LocalIP, PodEgress
from agent.features.proxy.load_balancer_flows import LoadBalancerFlows
from agent.features.proxy.model import BalancedPort, Endpoint, Frontend, FrontendType
from agent.features.proxy.service_nat import ServiceNAT
from agent.net.model import (
    Action,
    Direction,
    NodeConfig,
    OFPort,
    PodInterface,
    PolicyRule,
    ServiceName,
    ServicePort,
)
from tests.agent.pipeline.nodes import CLI0, CLI1, NODE1, NODE2, OTH1, WEB0, ip, network, peer, rule
from tests.support.drops import without_reason

RECORDINGS = Path(__file__).parents[2] / "data/flows"
ROUND = 2  # of the recorded agents

IN, OUT = Direction.INGRESS, Direction.EGRESS
DROP = Action.DROP
TCP80 = ServicePort("TCP", 80)
EXCEPT = (
    "10.77.128.0/17", "10.77.64.0/18", "10.77.32.0/19", "10.77.16.0/20", "10.77.8.0/21", "10.77.4.0/22",
    "10.77.3.0/24", "10.77.0.0/24", "10.77.1.0/25",
)  # fmt: skip
TCP_OR_DNS = (TCP80, ServicePort("UDP", 53))


def to_service(source: str) -> PolicyRule:
    dropped = rule("drop-svc", OUT, [source], action=DROP, precedence=(250, 5, 0))
    return replace(dropped, destinations=frozenset((ServiceName("default", "s"),)))


# (recording, node) → the rules in force there with the conjunction ids of the recording; None: isolation only
RULES: dict[tuple[str, str], list[tuple[int | None, PolicyRule]]] = {
    ("01-pods", "node1"): [],
    ("01-pods", "node2"): [],
    ("02-knp-ingress-label-port", "node1"): [
        (18, rule("02", IN, ["10.77.2.2", "10.77.1.4"], [1], (TCP80,), isolated=[1])),
    ],
    ("02-knp-ingress-label-port", "node2"): [],
    ("03-knp-egress-ipblock-except", "node1"): [
        (19, rule("03", OUT, ["10.77.1.4"], EXCEPT, TCP_OR_DNS, isolated=["10.77.1.4"])),
    ],
    ("03-knp-egress-ipblock-except", "node2"): [
        (2, rule("03", OUT, ["10.77.2.2"], EXCEPT, TCP_OR_DNS, isolated=["10.77.2.2"])),
    ],
    ("04-knp-default-deny-both", "node1"): [
        (None, rule("04-in", IN, isolated=[1, 2], action=None)),
        (None, rule("04-out", OUT, isolated=["10.77.1.3", "10.77.1.4"], action=None)),
    ],
    ("04-knp-default-deny-both", "node2"): [
        (None, rule("04-in", IN, isolated=[1, 2], action=None)),
        (None, rule("04-out", OUT, isolated=["10.77.2.2", "10.77.2.3"], action=None)),
    ],
    ("05-knp-named-port-endport", "node1"): [
        (
            5,
            rule(
                "05", IN, ["10.77.2.3", "10.77.1.3", "10.77.1.4", "10.77.2.2"], [1],
                (TCP80, ServicePort("TCP", 8000, 8100), ServicePort("SCTP", 9000)), isolated=[1],
            ),
        ),
    ],
    ("05-knp-named-port-endport", "node2"): [],
    ("07-acnp-drop-and-allow", "node1"): [
        (7, rule("allow-client", IN, ["10.77.2.2", "10.77.1.4"], [1], (TCP80,), precedence=(250, 5, 0))),
        (8, rule("drop-rest", IN, ["0.0.0.0/0", "::/0"], [1], action=DROP, precedence=(250, 5, 1))),
    ],
    ("07-acnp-drop-and-allow", "node2"): [],
    ("08-acnp-reject-egress-and-pass", "node1"): [
        (
            9,
            rule(
                "reject", OUT, ["10.77.1.3"], ["203.0.113.0/24"], (ServicePort("UDP", 53),),
                action=Action.REJECT, precedence=(100, 1, 0),
            ),
        ),
        (
            10,
            rule("pass", OUT, ["10.77.1.3"], ["10.77.2.3"], action=Action.PASS, precedence=(100, 1, 1)),
        ),
    ],
    ("10-annp-fqdn", "node1"): [
        (13, rule("allow-fqdn", OUT, ["10.77.1.4"], precedence=(250, 5, 0), asking=frozenset((OFPort(2),)))),
        (14, rule("drop", OUT, ["10.77.1.4"], ["0.0.0.0/0", "::/0"], action=DROP, precedence=(250, 5, 1))),
    ],
    ("11-acnp-icmp-logging", "node1"): [
        (
            15,
            rule(
                "icmp", IN, ["0.0.0.0/0", "::/0"], [1], (ServicePort("ICMP", icmp_type=8, icmp_code=0),),
                action=DROP, precedence=(250, 5, 0), enable_logging=True,
            ),
        ),
    ],
    ("12-service-clusterip", "node1"): [],
    ("12-service-clusterip", "node2"): [],
    ("14-service-nodeport-local", "node1"): [],
    ("14-service-nodeport-local", "node2"): [],
    ("15-acnp-toservices", "node1"): [(16, to_service("10.77.1.4"))],
    ("15-acnp-toservices", "node2"): [(4, to_service("10.77.2.2"))],
    ("16-egress-pool", "node1"): [],
    ("16-egress-pool", "node2"): [],
}  # fmt: skip

# What leaves with an Egress IP: of this node, and pods with the mark of their address (0: it is on another
# node).
EGRESS_IP = ip("192.0.2.100")
EGRESS: dict[tuple[str, str], tuple[list[LocalIP], list[PodEgress]]] = {
    ("16-egress-pool", "node1"): ([], [PodEgress(CLI0, EGRESS_IP)]),
    ("16-egress-pool", "node2"): ([LocalIP(EGRESS_IP, 1)], [PodEgress(CLI1, EGRESS_IP, 1)]),
}
# The Service CIDR, which upstream guesses from the Services that there are; elsewhere there was only one.
SERVICE_CIDRS = dict.fromkeys(
    ("12-service-clusterip", "14-service-nodeport-local", "15-acnp-toservices", "16-egress-pool"),
    "10.96.0.0/21",
)


@dataclass(frozen=True)
class Service:
    """A port of a Service with the numbers of its groups in the recording."""

    port: BalancedPort
    cluster: int
    local: int | None = None


def cluster_ip(
    address: str, port: int, *endpoints: Endpoint, local: tuple[Endpoint, ...] | None = None
) -> BalancedPort:
    return BalancedPort("TCP", (Frontend(FrontendType.CLUSTER_IP, ip(address), port),), endpoints, local)


KUBERNETES = Service(cluster_ip("10.96.0.1", 443, Endpoint(ip("192.0.2.2"), 43443)), 5)
POD1, POD2 = ip("10.77.1.3"), ip("10.77.2.3")
HERE1 = Endpoint(POD1, 80, local=True), Endpoint(POD2, 80, remote=True)  # as node1 sees them
HERE2 = Endpoint(POD1, 80, remote=True), Endpoint(POD2, 80, local=True)
SERVICES: dict[tuple[str, str], list[Service]] = {
    ("12-service-clusterip", "node1"): [Service(cluster_ip("10.96.7.7", 80, *HERE1), 6)],
    ("12-service-clusterip", "node2"): [Service(cluster_ip("10.96.7.7", 80, *HERE2), 6)],
    ("15-acnp-toservices", "node1"): [Service(cluster_ip("10.96.7.7", 80, *HERE1), 7)],
    ("15-acnp-toservices", "node2"): [Service(cluster_ip("10.96.7.7", 80, *HERE2), 7)],
    # The NodePort is kube-proxy's, because proxyAll is off; upstream makes a group for it all the same.
    ("14-service-nodeport-local", "node1"): [
        Service(cluster_ip("10.96.7.7", 80, *HERE1, local=HERE1[:1]), 7, 6)
    ],
    ("14-service-nodeport-local", "node2"): [
        Service(cluster_ip("10.96.7.7", 80, *HERE2, local=HERE2[1:]), 7, 6)
    ],
}

NODES: dict[str, tuple[NodeConfig, NodeConfig, tuple[PodInterface, ...]]] = {
    "node1": (NODE1, NODE2, (WEB0, CLI0)),
    "node2": (NODE2, NODE1, (CLI1, OTH1)),
}


def in_tables(*names: str) -> Callable[[str], bool]:
    return lambda line: re.search(r"table=(\w+)", line)[1] in names  # type: ignore[index]


def with_category(category: int, *names: str) -> Callable[[str], bool]:
    return lambda line: f"cookie={ROUND:#x}{category:02x}0000000000," in line and in_tables(*names)(line)


# Lines of the recordings that we do not have: (reason, which).
DIFFERENCES: list[tuple[str, Callable[[str], bool]]] = [
    (
        "a rule that can never match gets no conjunction, only its isolation",
        lambda line: "AntreaPolicy" not in line
        and bool(
            re.search(r"conj_id=[34],|conjunction\([34],[12]/2\)|ct_label=0x[34](0{8})?/", line)
        ),
    ),
]  # fmt: skip

WITHOUT_EGRESS = [
    ("Egress is off: its table does not exist", in_tables("EgressMark")),
    ("Egress is off: its flows in shared tables", with_category(4, "L3Forwarding")),
]
WITHOUT_PROXY = [
    (
        "AntreaProxy is off: its tables do not exist",
        in_tables(
            "UnSNAT", "PreRoutingClassifier", "SessionAffinity", "ServiceLB", "EndpointDNAT", "SNATMark",
            "SNAT",
        ),
    ),
    (
        "AntreaProxy is off: its flows in shared tables",
        with_category(3, "ConntrackState", "L3Forwarding", "Output"),
    ),
]  # fmt: skip

# Where a packet goes instead of a table that does not exist without AntreaProxy.
INSTEAD = {
    "UnSNAT": "ConntrackZone",
    "PreRoutingClassifier": "DNAT",
    "SNATMark": "L2ForwardingCalc",
    "SNAT": "L2ForwardingCalc",
}

# The table in which a packet for the agent was decided about is told by its number; here it has another one.
DECIDED = re.compile(r"(table=(\w+), .*set_field:)0x\w+(/0xff->reg2)")

# Packets of an Egress go to MAC addresses of their own (``agent.host.mac_mark``).
CARRIED = re.compile(r",set_field:0a:65:67:72:73:\w\w->eth_dst")
CARRIERS = "dl_dst=0a:65:67:72:73:00/ff:ff:ff:ff:ff:00 "

# Upstream has no flows for unconfirmed conntrack entries (``agent.datapath.pipeline.unconfirmed``).
UNCONFIRMED = re.compile(r"ct_mark=0/0x[12]?f,")

# Upstream does not translate a client's ICMP errors (``ServiceNAT``).
CLIENT_ERRORS = "ct_state=-new+rel-rpl+trk"

# Upstream does not translate colliding source ports (``Builder.commit``).
PORT_TRANSLATION = ",nat(src)"

# These flows only count packets that upstream drops too: in the table Dropped, in dec_ttl, or in Output.
ONLY_COUNTING = re.compile(r"table=250,|table=L3DecTTL, priority=201,|table=Output, priority=1,")

# A table that exists only without AntreaProxy.
DNAT = " cookie=0x2000000000000, table=DNAT, priority=0 actions=goto_table:AntreaPolicyEgressRule"

FEATURES = [
    {"egress": True, "proxy": True},
    {"egress": False, "proxy": True},
    {"egress": True, "proxy": False},
]


def recorded(name: str, node: str) -> set[str]:
    return set((RECORDINGS / f"{name}.{node}.flows").read_text().splitlines())


def ours(name: str, which: str, features: dict[str, bool]) -> set[str]:
    node, other, pods = NODES[which]
    node = replace(node, **features)  # type: ignore[arg-type]
    layout = Layout.for_node(node)
    connectivity = ConnectivityFlows(Builder(layout, ROUND, Category.POD_CONNECTIVITY), node)
    groups = [service.cluster for service in SERVICES.get((name, which), [])]
    policies = RuleFlows(Builder(layout, ROUND, Category.NETWORK_POLICY), node, lambda *_: groups)
    desired = Desired()
    desired.want("entry", list(entry_flows(Builder(layout, ROUND, Category.DEFAULT))))
    desired.want("node", list(connectivity.static()))
    desired.want("policy", list(policies.static()))
    priorities = RulePriorities()
    desired.want("peer", list(connectivity.remote_node(peer(other))))
    for pod in pods:
        desired.want(pod.name, list(connectivity.pod(pod)))
    if node.proxy:
        nat, balancing = balancers(node)
        desired.want("services", list(nat.static()))
        for index, service in enumerate([KUBERNETES, *SERVICES.get((name, which), [])]):
            numbers = [service.cluster], [service.local] if service.local is not None else []
            port = service.port
            flows = [flow for each in port.frontends for flow in balancing.frontend(port, 4, each, *numbers)]
            flows += [flow for each in port.cluster or () for flow in balancing.endpoint(6, each)]
            desired.want(f"service {index}", flows)
    if node.egress:
        leaving = EgressMarkFlows(Builder(layout, ROUND, Category.EGRESS), node)
        excepted = [SERVICE_CIDRS.get(name, "10.96.0.1/32"), *node.transport_ips, *other.transport_ips]
        desired.want("egress", list(leaving.static()))
        desired.want("exceptions", [flow for cidr in excepted for flow in leaving.excepted(network(cidr))])
        local, selected = EGRESS.get((name, which), ([], []))
        desired.want("egress ips", [flow for one in local for flow in leaving.ip(one)])
        desired.want("egress pods", [flow for one in selected for flow in leaving.pod(one)])
    for number, policy_rule in RULES[name, which]:
        priority = None
        if policy_rule.precedence is not None:
            priorities.set(policy_rule.id, policy_rule.direction.name, policy_rule.precedence)
            priority = priorities.of(policy_rule.id)
        desired.want(policy_rule.id, policies.rule(policy_rule, number, priority))
        desired.want(f"answers to {policy_rule.id}", policies.dns_intercept_flows(policy_rule))
    ports = {pod.ofport: pod.name for pod in pods} | {32769: "antrea-gw0", 32768: "antrea-tun0"}
    found = [desired.flow(key) for key in list(desired.keys())]
    lines = {flow.format(layout.names, ports) for flow in found if flow is not None}
    lines = {
        without_reason(line) for line in lines if not ONLY_COUNTING.search(line) and CLIENT_ERRORS not in line
    }
    return {CARRIED.sub("", line) for line in lines if CARRIERS not in line and not UNCONFIRMED.search(line)}


def balancers(node: NodeConfig) -> tuple[ServiceNAT, LoadBalancerFlows]:
    build = Builder(Layout.for_node(node), ROUND, Category.SERVICE)
    nat = ServiceNAT(build, node)
    return nat, LoadBalancerFlows(build, nat)


def without_differences(lines: set[str], features: dict[str, bool]) -> set[str]:
    """The recording, without what belongs to features that are off."""
    differences = [*DIFFERENCES]
    if not features["egress"]:
        differences += WITHOUT_EGRESS
    if not features["proxy"]:
        differences += WITHOUT_PROXY
    kept = {line for line in lines if not any(which(line) for _, which in differences)}
    # Upstream takes another number at each start.
    kept = {re.sub(r"\bid=\d+", f"id={CONTROLLER_ID}", line) for line in kept}
    if all(features.values()):
        return kept
    layout = Layout.for_node(replace(NODE1, **features))  # type: ignore[arg-type]
    numbers = {name: number for number, name in layout.names.items()}
    kept = {DECIDED.sub(lambda found: f"{found[1]}{numbers[found[2]]:#x}{found[3]}", line) for line in kept}
    if features["proxy"]:
        return kept
    return {DNAT} | {
        re.sub(r"goto_table:(\w+)", lambda found: f"goto_table:{INSTEAD.get(found[1], found[1])}", line)
        for line in kept
    }


@pytest.mark.parametrize("features", FEATURES, ids=["", "without-egress", "without-proxy"])
@pytest.mark.parametrize("name,node", RULES, ids=[f"{name}-{node}" for name, node in RULES])
def test_as_upstream(name: str, node: str, features: dict[str, bool]) -> None:
    expected, found = without_differences(recorded(name, node), features), ours(name, node, features)
    found = {line.replace(PORT_TRANSLATION, "") for line in found}
    assert sorted(found - expected) == []
    assert sorted(expected - found) == []


ALL_DIFFERENCES = DIFFERENCES + WITHOUT_EGRESS + WITHOUT_PROXY


@pytest.mark.parametrize("reason,which", ALL_DIFFERENCES, ids=[reason for reason, _ in ALL_DIFFERENCES])
def test_every_difference_is_needed(reason: str, which: Callable[[str], bool]) -> None:
    assert any(which(line) for name, node in RULES for line in recorded(name, node)), reason


def described(group: Group) -> tuple[str, frozenset[str]]:
    """A group and its buckets, which upstream has in any order."""
    kind = {0: "all", 1: "select"}[group.kind]
    return f"group_id={group.number},type={kind}", frozenset(
        (f"weight:{bucket.weight}," if bucket.weight is not None else "")
        + f"actions={text.format_actions(bucket.actions)}"
        for bucket in group.buckets
    )


@pytest.mark.parametrize("name,which", SERVICES, ids=[f"{name}-{node}" for name, node in SERVICES])
def test_groups_as_upstream(name: str, which: str) -> None:
    expected = set()
    for line in (RECORDINGS / f"{name}.{which}.groups").read_text().splitlines():
        head, *buckets = re.split(r",bucket=bucket_id:\d+,", line.strip())
        expected.add((head, frozenset(buckets)))
    node = replace(NODES[which][0], egress=True, proxy=True)
    _, balancing = balancers(node)
    groups = list(packet_in_flows.groups(Layout.for_node(node)))
    for service in [KUBERNETES, *SERVICES[name, which]]:
        for number, endpoints in (
            (service.cluster, service.port.cluster),
            (service.local, service.port.local),
        ):
            if number is not None and endpoints is not None:
                groups += balancing.groups([number], endpoints, affinity=False)
    assert {described(group) for group in groups} == expected

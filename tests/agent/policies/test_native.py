"""Antrea-native policies: from the controller's messages to rules with a place in the order."""

from __future__ import annotations

import ipaddress
import math
from typing import Any

import pytest

from agent.core.policies import wire
from agent.core.policies.cache import RuleCache
from agent.core.policies.capabilities import NodeCapabilities
from agent.core.policies.objects import Kind
from agent.core.policies.reconcile import Reconciler
from agent.net.model import Action, OFPort, PolicyRule, Precedence, ServiceName, ServicePort
from tests.agent.policies.support import (
    Datapath,
    group_message,
    pod_interface,
    policy_message,
    store_of,
)

ANY = {"blocks": [("0.0.0.0/0", []), ("::/0", [])]}
ALLOW = {"direction": "In", "groups": ["db"], "action": "Allow"}
DROP = {"direction": "In", **ANY, "action": "Drop"}
ANY_ADDRESS = {ipaddress.ip_network("0.0.0.0/0"), ipaddress.ip_network("::/0")}
DROPPED = "All traffic that it could match is dropped."


class Node:
    """A node with the pods web and api, fed with messages."""

    def __init__(self, abilities: NodeCapabilities = NodeCapabilities()) -> None:
        self.cache, self.datapath = RuleCache(), Datapath()
        store = store_of(pod_interface("ns", "web", 1, "10.0.0.1"), pod_interface("ns", "api", 2, "10.0.0.2"))
        self.reconciler = Reconciler(
            self.cache,
            self.datapath,
            self.datapath.commit,
            store.for_pod,
            frozenset({4, 6}),
            abilities=abilities,
        )
        http = ("http", "TCP", 80)
        self.group(Kind.ADDRESS_GROUP, "db", {"pod": ("ns", "db"), "ips": ["10.1.0.1"], "ports": [http]})
        self.group(Kind.APPLIED_TO_GROUP, "web", {"pod": ("ns", "web"), "ports": [http]})
        self.group(Kind.APPLIED_TO_GROUP, "api", {"pod": ("ns", "api")})

    def group(self, kind: Kind, name: str, *members: dict[str, Any]) -> None:
        self.cache.put(kind, wire.group(kind, group_message(kind, name, members)))

    def targets(self, name: str, *members: wire.pb.GroupMember) -> None:
        """An applied-to group of others than pods."""
        message = wire.pb.AppliedToGroup(metadata={"name": name}, groupMembers=members)
        group = wire.group(Kind.APPLIED_TO_GROUP, message.SerializeToString())
        self.cache.put(Kind.APPLIED_TO_GROUP, group)

    async def apply(self, message: bytes) -> tuple[list[PolicyRule], str]:
        """The rules in force, and what the policy's status says."""
        self.cache.put(Kind.NETWORK_POLICY, wire.policy(message))
        outcome = await self.reconciler.run_once()
        (said,) = outcome.realized
        return list(self.datapath.committed.values()), said.failure


async def test_rules_have_their_place_and_isolate_nobody() -> None:
    out = {"direction": "Out", **ANY, "action": "Pass"}
    rules, failure = await Node().apply(policy_message("p", [ALLOW, DROP, out], ["web"], place=(250, 5.5)))
    assert failure == ""
    assert [(rule.action, rule.precedence) for rule in rules] == [
        (Action.ALLOW, Precedence(250, 5.5, 0)),
        (Action.DROP, Precedence(250, 5.5, 1)),
        (Action.PASS, Precedence(250, 5.5, 0)),
    ]
    assert not any(rule.isolated for rule in rules)


async def test_a_rule_that_matches_nothing_is_not_there() -> None:
    """A Kubernetes policy would isolate its pods."""
    nobody = {"direction": "In", "action": "Allow"}
    unnamed = {"direction": "Out", "groups": ["db"], "services": [("UDP", "http", None)], "action": "Drop"}
    assert await Node().apply(policy_message("p", [nobody, unnamed], ["web"], place=(250, 5))) == ([], "")


async def test_rules_are_applied_one_by_one() -> None:
    rules, _ = await Node().apply(
        policy_message("p", [{**ALLOW, "targets": ["api"]}, {**DROP, "targets": ["web"]}], [], place=(250, 5))
    )
    assert [rule.destinations for rule in rules] == [{OFPort(2)}, {OFPort(1)}]


async def test_when_a_policy_moves_its_rules_move_and_keep_their_ids() -> None:
    node = Node()
    before, _ = await node.apply(policy_message("p", [ALLOW, DROP], ["web"], place=(250, 5)))
    after, _ = await node.apply(policy_message("p", [DROP, ALLOW], ["web"], place=(50, 1)))
    assert {rule.id for rule in before} == {rule.id for rule in after}
    assert {rule.action: rule.precedence for rule in after} == {
        Action.DROP: Precedence(50, 1, 0),
        Action.ALLOW: Precedence(50, 1, 1),
    }


async def test_a_rule_written_twice_counts_where_it_stands_first() -> None:
    rules, _ = await Node().apply(policy_message("p", [ALLOW, DROP, ALLOW], ["web"], place=(250, 5)))
    assert [rule.precedence for rule in rules] == [Precedence(250, 5, 0), Precedence(250, 5, 1)]


@pytest.mark.parametrize(
    "service,expected",
    [
        ({"protocol": "ICMP"}, ServicePort("ICMP")),
        ({"protocol": "ICMP", "icmpType": 8, "icmpCode": 0}, ServicePort("ICMP", icmp_type=8, icmp_code=0)),
        ({"protocol": "UDP", "srcPort": 68}, ServicePort("UDP", src_port=68)),
        (
            {"protocol": "TCP", "port": {"type": 0, "intVal": 80}, "srcPort": 1, "srcEndPort": 9},
            ServicePort("TCP", 80, src_port=1, src_end_port=9),
        ),
        (
            {"protocol": "TCP", "port": {"type": 1, "strVal": "http"}, "srcPort": 1},
            ServicePort("TCP", 80, src_port=1),
        ),
        ({"port": {"type": 1, "strVal": "http"}}, ServicePort("TCP", 80)),
        ({"protocol": "IGMP"}, ServicePort("IGMP")),
        (
            {"protocol": "IGMP", "igmpType": 0x11},
            ServicePort("IGMP", group=ipaddress.ip_address("224.0.0.1"), igmp_type=0x11),
        ),
        (
            {"protocol": "IGMP", "igmpType": 0x16, "groupAddress": "225.1.2.3"},
            ServicePort(
                "IGMP", group=ipaddress.ip_address("225.1.2.3"), igmp_type=0x16, igmp_group="225.1.2.3"
            ),
        ),
        (
            {"protocol": "IGMP", "igmpType": 0x22, "groupAddress": "225.1.2.3"},
            ServicePort(
                "IGMP", group=ipaddress.ip_address("224.0.0.22"), igmp_type=0x22, igmp_group="225.1.2.3"
            ),
        ),
    ],
)
async def test_protocols_and_ports(service: dict[str, Any], expected: ServicePort) -> None:
    rules, _ = await Node().apply(
        policy_message("p", [{**DROP, "services": [service]}], ["web"], place=(250, 5))
    )
    assert rules[0].services == (expected,)


async def test_rules_about_domain_names_follow_what_is_known_of_them() -> None:
    """Their pods' DNS answers have to wait, from the first moment on."""
    node = Node()
    rule = {"direction": "Out", "fqdns": ["*.example.com"], "blocks": [("192.0.2.0/24", [])]}
    (before,), failure = await node.apply(policy_message("p", [rule], ["web"], place=(250, 5)))
    assert (before.destinations, before.asking, failure) == (
        {ipaddress.ip_network("192.0.2.0/24")}, {OFPort(1)}, ""
    )  # fmt: skip
    address = ipaddress.ip_address("198.51.100.1")
    node.cache.mark(node.cache.names.learn("www.example.com", {address: 60}), ())
    await node.reconciler.run_once()
    (after,) = node.datapath.committed.values()
    assert after.destinations == before.destinations | {address}


def with_peer(**fields: Any) -> bytes:
    """A policy of three rules, the second of which goes out to what ``fields`` say."""
    rules = [ALLOW, {"direction": "Out", "action": "Drop", "name": "odd"}, DROP]
    message = wire.pb.NetworkPolicy.FromString(policy_message("p", rules, ["web"], place=(250, 5)))
    l7 = fields.pop("l7", False)
    message.rules[1].to.MergeFrom(wire.pb.NetworkPolicyPeer(**fields))
    if l7:
        message.rules[1].l7Protocols.add(http={"path": "/"})
    return message.SerializeToString()


@pytest.mark.parametrize(
    "fields,reason",
    [
        ({"labelIdentities": [7]}, "label identities can only select sources"),
        ({"addressGroups": ["db"], "l7": True}, "layer 7 protocols only support Allow"),
    ],
)
async def test_a_rule_that_cannot_be_enforced_is_reported_and_the_others_are_in_force(
    fields: dict[str, Any], reason: str
) -> None:
    rules, failure = await Node().apply(with_peer(**fields))
    assert [rule.action for rule in rules] == [Action.ALLOW, Action.DROP, Action.DROP]
    assert rules[1].destinations == ANY_ADDRESS
    assert failure == f"The rule odd is not enforced by this version of antrea-py: {reason}. {DROPPED}"


async def test_what_the_last_tier_passes_on_is_allowed() -> None:
    """Nobody decides behind it: ClusterNetworkPolicies of the tier Baseline may say Pass."""
    rules, failure = await Node().apply(
        policy_message("p", [{**ALLOW, "action": "Pass"}, DROP], ["web"], place=(254, 0))
    )
    assert [(rule.action, rule.precedence) for rule in rules] == [
        (Action.ALLOW, Precedence(254, 0, 0)),
        (Action.DROP, Precedence(254, 0, 1)),
    ]
    assert failure == ""


TO_SERVICES = {"toServices": [{"name": "s", "namespace": "ns"}, {"name": "t", "namespace": "other"}]}
SERVICE = wire.pb.GroupMember(service={"name": "s", "namespace": "ns"})
NODE = wire.pb.GroupMember(node={"name": "n"})
EVERYTHING = NodeCapabilities(services=True, node_ports=True)


async def test_rules_to_services_name_them() -> None:
    rules, failure = await Node(EVERYTHING).apply(with_peer(**TO_SERVICES))
    assert failure == ""
    assert [(rule.sources, rule.destinations, rule.services) for rule in rules if rule.name == "odd"] == [
        ({ipaddress.ip_address("10.0.0.1")}, {ServiceName("ns", "s"), ServiceName("other", "t")}, ())
    ]


async def test_rules_to_different_services_are_different_rules() -> None:
    other = {"toServices": [{"name": "s", "namespace": "other"}]}
    message = wire.pb.NetworkPolicy.FromString(with_peer(**TO_SERVICES))
    message.rules.append(wire.pb.NetworkPolicy.FromString(with_peer(**other)).rules[1])
    rules, _ = await Node(EVERYTHING).apply(message.SerializeToString())
    assert len({rule.id for rule in rules if rule.name == "odd"}) == 2


async def test_rules_at_a_service_know_who_comes_and_to_which_port_of_its_endpoints() -> None:
    node = Node(EVERYTHING)
    node.targets("service", SERVICE)
    blocks = {"blocks": [("198.51.100.0/24", ["198.51.100.0/25"])]}
    ports = [("TCP", 80, None), ("TCP", "http", None)]  # a Service gives no endpoint's port a name
    named = {"direction": "In", "action": "Drop", "services": ports[1:], **ANY}
    rules, failure = await node.apply(
        policy_message("p", [{**DROP, **blocks, "services": ports}, named], ["service"], place=(250, 5))
    )
    assert failure == ""
    assert [(rule.sources, rule.destinations, rule.services) for rule in rules] == [
        (
            {ipaddress.ip_network("198.51.100.128/25")},
            {ServiceName("ns", "s")},
            (ServicePort("TCP", 80),),
        )
    ]


async def test_a_service_is_no_pod_of_that_name() -> None:
    node = Node(EVERYTHING)
    node.targets("service", wire.pb.GroupMember(service={"name": "web", "namespace": "ns"}))
    await node.apply(policy_message("p", [DROP], ["service"], place=(250, 5)))
    assert node.cache.policies_of_pod("ns", "web") == set()


@pytest.mark.parametrize(
    "abilities,member,direction,reason",
    [
        (
            NodeCapabilities(services=True),
            SERVICE,
            "In",
            "to be applied to Services it needs AntreaProxy with proxyAll",
        ),
        (EVERYTHING, SERVICE, "Out", "only ingress rules can be applied to Services"),
        (EVERYTHING, NODE, "In", "to be applied to Nodes it needs the feature gate NodeNetworkPolicy"),
    ],
)
async def test_what_the_node_cannot_enforce_is_reported(
    abilities: NodeCapabilities, member: wire.pb.GroupMember, direction: str, reason: str
) -> None:
    node = Node(abilities)
    node.targets("odd", member)
    rules, failure = await node.apply(
        policy_message("p", [{**DROP, "direction": direction}], ["odd"], place=(250, 5))
    )
    assert rules == []
    assert failure == f"A rule is not enforced on this Node: {reason}."


async def test_rules_applied_to_the_node_know_who_is_at_the_other_end() -> None:
    node = Node(NodeCapabilities(nodes=True))
    node.targets("node", NODE)
    out = {"direction": "Out", "groups": ["db"], "action": "Allow", "services": [("TCP", 80, None)]}
    rules, failure = await node.apply(policy_message("p", [DROP, out], ["node"], place=(250, 5)))
    assert failure == ""
    assert [(rule.on_node, len(rule.sources), rule.destinations, rule.services) for rule in rules] == [
        (True, 2, frozenset(), ()),
        (True, 0, {ipaddress.ip_address("10.1.0.1")}, (ServicePort("TCP", 80),)),
    ]


@pytest.mark.parametrize(
    "rule,reason",
    [
        ({"action": "Pass"}, "there are no Kubernetes policies to pass to"),
        ({"fqdns": ["www.example.com"]}, "it can be neither about domain names nor about Services"),
        ({"services": [("TCP", "http", None)]}, "it needs the numbers of ports in the place of names"),
        ({"services": [{"protocol": "IGMP"}]}, "it cannot be about IGMP"),
    ],
)
async def test_a_nodes_packet_filter_does_not_know_everything(rule: dict[str, Any], reason: str) -> None:
    node = Node(NodeCapabilities(nodes=True))
    node.targets("node", NODE)
    rules, failure = await node.apply(
        policy_message("p", [{**DROP, "direction": "Out", **rule}], ["node"], place=(250, 5))
    )
    assert (rules, failure) == ([], f"A rule is not enforced on this Node: applied to Nodes, {reason}.")


async def test_without_antrea_proxy_rules_to_services_are_reported_and_the_others_are_in_force() -> None:
    rules, failure = await Node().apply(with_peer(**TO_SERVICES))
    assert [rule.action for rule in rules] == [Action.ALLOW, Action.DROP, Action.DROP]
    assert rules[1].destinations == ANY_ADDRESS
    assert failure == f"The rule odd is not enforced on this Node: toServices needs AntreaProxy. {DROPPED}"


async def test_a_rule_for_pods_and_an_unsupported_node_is_enforced_for_the_pods() -> None:
    node = Node()
    node.targets("node", NODE)
    (rule,), failure = await node.apply(policy_message("p", [DROP], ["node", "web"], place=(250, 5)))
    assert rule.destinations == {OFPort(1)}
    assert "NodeNetworkPolicy" in failure


def test_policies_without_a_tier_are_not_taken_for_native_ones() -> None:
    policy = wire.policy(policy_message("p", [DROP], ["web"], type="SomethingNew"))
    assert not policy.rules
    assert "Policies of type SomethingNew are not enforced" in policy.unsupported


async def test_a_priority_must_be_a_number() -> None:
    rules, failure = await Node().apply(policy_message("p", [DROP], ["web"], place=(250, math.nan)))
    assert rules == []
    assert failure == "The policy has the priority nan, which is no place in an order."


async def test_policies_that_share_a_uid_do_not_share_rules() -> None:
    node = Node()
    for name in ("p", "q"):
        policy = wire.pb.NetworkPolicy.FromString(policy_message(name, [DROP], ["web"], place=(250, 5)))
        policy.metadata.uid = "the same"
        rules, _ = await node.apply(policy.SerializeToString())
    assert len(rules) == 2
    node.cache.remove(Kind.NETWORK_POLICY, "p")
    node.cache.remove(Kind.NETWORK_POLICY, "q")
    await node.reconciler.run_once()
    assert node.datapath.committed == {}


@pytest.mark.parametrize("text", [b"a.test", b"Egress", b"web"])
def test_text_that_is_not_utf8_is_refused(text: bytes) -> None:
    rule = {"direction": "Out", "fqdns": ["a.test"], "action": "Drop", "name": "Egress"}
    message = policy_message("p", [rule], ["web"], place=(250, 5))
    assert text in message
    with pytest.raises(wire.WireError, match="text that is not UTF-8"):
        wire.policy(message.replace(text, b"\xff" * len(text)))


def test_a_member_whose_name_is_no_text_matches_nothing() -> None:
    message = group_message(Kind.APPLIED_TO_GROUP, "web", [{"pod": ("ns", "broken")}])
    group = wire.group(Kind.APPLIED_TO_GROUP, message.replace(b"broken", b"\xff" * 6))
    assert [member.type for member in group.decoded()] == ["Unreadable"]

"""Which open connections the policy rules end."""

import itertools
import random
import sys
from dataclasses import replace
from ipaddress import ip_address, ip_network

import pytest

from agent.core.conntrack.entries import Correction
from agent.core.conntrack.policies import DeniedConnections
from agent.core.conntrack.reconciler import ConntrackReconciler
from agent.core.interfaces import InterfaceStore
from agent.datapath.pipeline import registers as r
from agent.net.model import (
    Action,
    Direction,
    IdentityBlock,
    L7Protocol,
    OFPort,
    PodInterface,
    PolicyReference,
    PolicyRule,
    Precedence,
    ServiceName,
    ServicePort,
)
from tests.agent.conntrack.tables import TCP, UDP, entry
from tests.agent.pipeline.oracle import passes
from tests.agent.proxy.hostworld import NODE

LOCAL = {ip_address(f"10.0.0.{number}"): number for number in (3, 4, 5)}  # with the ofport
REMOTE = [ip_address("10.0.1.3"), ip_address("192.0.2.1")]
POD, ANYWHERE = next(iter(LOCAL)), ip_network("0.0.0.0/0")
WEB = ServiceName("shop", "web")
PORTS = [ServicePort("TCP", 80), ServicePort("UDP"), ServicePort("TCP", 70, 90), ServicePort()]


def rule(direction, subjects, peers, action=Action.DROP, place=0, tier=50, **fields):
    """Return a rule for these local Pods. Without a tier, it belongs to a Kubernetes policy."""
    ingress = direction is Direction.INGRESS
    own = frozenset(OFPort(LOCAL[each]) if ingress and each in LOCAL else each for each in subjects)
    ends = (frozenset(peers), own) if ingress else (own, frozenset(peers))
    fields |= {"precedence": Precedence(tier, 1, place)} if tier else {"isolated": own}
    return PolicyRule(
        f"r{place}", PolicyReference("", "", "p", ""), direction, *ends, action=action, **fields
    )


def check(*rules, **options):
    pods = (PodInterface(str(ip), "n", str(ip), "", "", (ip,), port) for ip, port in LOCAL.items())
    made = DeniedConnections(ConntrackReconciler(), NODE, InterfaceStore(pods), **options)
    for number, each in enumerate(rules, 2):
        made.note_rule(each.id, each, number)
    return made


def ends(made, connection):
    judge = made.judge()
    return judge is not None and judge(connection) is Correction.END


def outbound(**fields):
    return entry(f"{POD}:1000", f"{REMOTE[0]}:80", **{"mark": r.FROM_POD, **fields})


def random_rule(chance, place):
    tier = chance.choice([50, 250, 253, None])
    actions = [Action.ALLOW, Action.DROP, Action.REJECT] + [Action.PASS] * (tier != 253)
    peers = [*LOCAL, *REMOTE, ANYWHERE, ip_network("10.0.0.0/23"), ip_network("::/0")]
    return rule(
        chance.choice(list(Direction)),
        chance.sample(list(LOCAL), chance.randint(1, 2)),
        chance.sample(peers, chance.randint(1, 2)),
        chance.choice(actions) if tier else Action.ALLOW,
        place,
        tier,
        services=tuple(chance.sample(PORTS, chance.randint(0, 2))),
        ends_connections=chance.random() < 0.5,
    )


@pytest.mark.parametrize("seed", range(200))
def test_connection_ends_if_the_oracle_denies_it_without_the_denials_of_other_policies(seed):
    chance = random.Random(seed)
    rules = [random_rule(chance, place) for place in range(chance.randint(1, 8))]
    asking = [
        each if each.ends_connections else replace(each, isolated=frozenset())
        for each in rules
        if each.ends_connections or each.action in (Action.ALLOW, Action.PASS)
    ]
    made, reassigned = check(*rules), chance.choice([None, REMOTE[0]])
    made.note_reassigned([reassigned] if reassigned else [])
    for (source, target), (name, protocol), port in itertools.product(
        itertools.permutations([*LOCAL, *REMOTE], 2), (("TCP", TCP), ("UDP", UDP)), (80, 85, 443)
    ):
        counted = rules if reassigned in (source, target) else asking
        expected = not passes(counted, source, target, LOCAL.get(target), name, port)
        connection = entry(f"{source}:1000", f"{target}:{port}", protocol=protocol, mark=r.FROM_POD)
        assert ends(made, connection) == expected, (source, target, name, port)


DROP_ALL = rule(Direction.EGRESS, [POD], [ANYWHERE], place=9, ends_connections=True)


@pytest.mark.parametrize(
    "transient", [{"asking": frozenset([OFPort(3)])}, {"peers": [IdentityBlock(1, 1)]}, {"peers": [WEB]}]
)
def test_connection_stays_with_the_rule_that_allowed_it_by_a_name_an_identity_or_a_service(transient):
    allow = rule(Direction.EGRESS, [POD], **{"peers": [], "action": Action.ALLOW, **transient})
    made = check(allow, DROP_ALL)
    assert not ends(made, outbound(labels=(2 << r.EGRESS_LABEL.first).to_bytes(16, sys.byteorder)))
    assert ends(made, outbound())


@pytest.mark.parametrize(
    ("service", "connection", "expected"),
    [
        (ServicePort("UDP", src_port=900, src_end_port=1000), {}, True),
        (ServicePort("UDP", src_port=1001), {}, False),
        (ServicePort("ICMP", icmp_type=0, icmp_code=80), {"protocol": 1}, True),
        (ServicePort("ICMP", icmp_type=8), {"protocol": 1}, False),
        (ServicePort("SCTP"), {}, False),
    ],
)
def test_source_ports_and_icmp_fields_select_connections(service, connection, expected):
    assert ends(check(replace(DROP_ALL, services=(service,))), outbound(**connection)) == expected


def test_layer_7_rule_ends_only_other_protocols_than_tcp():
    made = check(replace(DROP_ALL, action=Action.ALLOW, layer7=(L7Protocol("http"),)))
    assert (ends(made, outbound(protocol=TCP)), ends(made, outbound(protocol=UDP))) == (False, True)


@pytest.mark.parametrize("external", [False, True])
def test_rules_recognize_services(external):
    balanced = entry(
        f"{POD}:1000", "10.96.0.1:80", f"{REMOTE[0]}:8080", mark=r.FROM_POD | r.SERVICE_MARK.mask
    )
    to_service = replace(DROP_ALL, destinations=frozenset([WEB]))
    at_service = rule(Direction.INGRESS, [WEB], [ANYWHERE], ends_connections=True)
    for each, expected in ((to_service, True), (at_service, external)):
        made = check(each, service_of=lambda _: (WEB, external))
        assert (ends(made, balanced), ends(made, outbound())) == (expected, False)


def test_staged_rules_and_half_declared_batches_end_nothing():
    assert not ends(check(replace(DROP_ALL, staged=True)), outbound())
    assert not ends(check(DROP_ALL, is_whole=lambda: False), outbound())

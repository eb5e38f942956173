"""Which Egresses are overruled. test_egress_groups.py checks that a real controller writes the condition."""

from __future__ import annotations

from ipaddress import ip_network

import msgspec
from hypothesis import given
from hypothesis import strategies as st

from apis.antrea.egresses import Egress
from apis.egress_routes import ALL_DESTINATIONS, Destination
from computation.egress_precedence import Claim, Loss, find_losses
from computation.egresses import find_overlaps
from computation.steps import run
from controller.features.egress.overruled import MAX_NAMED, describe
from tests.apis.test_egress_routes import ADDRESSES, destinations, longest_match, winner
from tests.computation.manifests import namespace, pod, pods
from tests.computation.test_egresses import egress
from tests.computation.world import World


def claim(name, *cidrs, family=4):
    to = tuple(Destination(ip_network(each)) for each in cidrs) or ALL_DESTINATIONS
    return Claim("", name, to, True, frozenset({family}), False)


@given(
    st.lists(st.tuples(destinations, st.booleans(), st.sampled_from([{4, 6}, {4}, {6}, set()])), max_size=4)
)
def test_the_losses_are_those_of_the_oracle(egresses):
    claims = [Claim(str(age), "dcba"[age], *each, False) for age, each in enumerate(egresses)]
    expected = {}
    for address in ADDRESSES:
        best = winner([each.candidate(address.version) for each in claims], address)
        matches = {each.name: longest_match(each, address) for each in claims}
        for each in claims:
            if each.name != best and address.version in each.families and matches[each.name]:
                loss = Loss(best, str(matches[best]), matches[best] == matches[each.name])
                expected.setdefault(each.name, set()).add(loss)
    assert find_losses(reversed(claims)) == expected


def test_an_ipv4_mapped_address_counts_as_ipv4():
    assert Claim.of(msgspec.convert({"spec": {"egressIP": "::ffff:a00:1"}}, Egress)).families == {4}


def test_one_egress_per_family_is_no_overruling():
    assert find_losses([claim("a"), claim("b", family=6)]) == {}


def test_an_older_egress_that_wins_no_address_is_not_named():
    losses = find_losses([claim("a"), claim("b"), claim("c", "0.0.0.0/1", "128.0.0.0/1")])
    assert {each.winner for each in losses["b"]} == {"c"}


def test_the_message_is_bounded_and_names_the_older_egress_first():
    claims = [claim("y"), claim("z"), *(claim(f"p{at}", f"10.{at}.0.0/16") for at in range(200))]
    found = describe("z", find_losses(claims)["z"])
    assert found.reason == "OlderEgress"
    assert "to Egress y (older) for 0.0.0.0/0, Egress p0 (more specific) for 10.0.0.0/16" in found.message
    assert found.message.count("Egress") == MAX_NAMED
    assert "and more" in found.message


def test_a_failover_changes_no_claim_but_a_refused_address_does():
    def with_status(**status):
        spec = {"egressIP": "192.0.2.1", "externalIPPool": "p"}
        return Claim.of(msgspec.convert({"spec": spec, "status": status}, Egress))

    assert with_status() == with_status(egressIP="192.0.2.1", egressNode="n")
    assert not with_status(conditions=[{"type": "IPAllocated", "status": "False"}]).families


def test_egresses_overlap_only_in_pods_that_can_use_them():
    graph = World(
        namespace("nsA"),
        pod("web", {"app": "web"}),
        pod("host", {"app": "host"}, host_network=True),
        pod("done", {"app": "done"}, phase="Succeeded"),
        egress("all", **pods()),
        *(egress(name, **pods(app=name)) for name in ("web", "host", "done", "none")),
    ).graph
    snapshot = run(graph.egress_label_sets())
    found = run(find_overlaps(snapshot))
    assert found == {("all", "web")}
    graph.delete_pod("nsA", "web")
    list(graph.flush())
    assert run(find_overlaps(snapshot, found)) == found, "the Pod may have been replaced during the scan"
    assert run(find_overlaps(run(graph.egress_label_sets()), found)) == set()

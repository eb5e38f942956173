"""The pure functions: merging exports, choosing paths, and reading gateway reports."""

from __future__ import annotations

import itertools
from dataclasses import replace
from ipaddress import IPv4Network
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from apis.multicluster import details, names
from apis.multicluster.details import ClusterDetails, GatewayReport, PeerReport
from computation.clusterset.exports import (
    MAX_ENDPOINTS,
    Address,
    ExportedService,
    Port,
    Properties,
    Subset,
    parse_endpoints,
)
from computation.clusterset.liveness import reachability
from computation.clusterset.merge import map_ports, merge, select
from computation.clusterset.peers import Cluster, decide
from multicluster.member.services.local import LocalService, endpoints_payload

seeded = settings(
    derandomize=True, database=None, deadline=None, max_examples=100, suppress_health_check=list(HealthCheck)
)
NUMBERS, PROTOCOLS = st.sampled_from([80, 81, 82]), st.sampled_from(["TCP", "UDP"])
PORTS = st.tuples(st.builds(Port, NUMBERS, st.just(""), PROTOCOLS)) | st.lists(
    st.builds(Port, NUMBERS, st.sampled_from("abcd"), PROTOCOLS),
    min_size=1,
    max_size=3,
    unique_by=(lambda p: p.name, lambda p: p.number),
).map(tuple)
PROPERTIES = st.sampled_from(
    [
        Properties(),
        Properties(headless=True),
        Properties(session_affinity="ClientIP"),
        Properties(labels={"a": "b"}),
    ]
)
EXPORTS = st.lists(
    st.builds(ExportedService, st.sampled_from("wxyz"), st.sampled_from("123"), PORTS, PROPERTIES),
    min_size=1,
    unique_by=lambda each: each.cluster,
)


@seeded
@given(EXPORTS)
def test_merging_keeps_the_oldest_export_and_every_port_that_fits_in_any_order(
    exports: list[ExportedService],
) -> None:
    merged, oldest = merge(exports), min(exports, key=lambda each: (each.created, each.cluster))
    assert all(merge(order) == merged for order in itertools.permutations(exports))
    assert (merged.properties, merged.ports[: len(oldest.ports)]) == (oldest.properties, oldest.ports)

    def clash(one: Port, other: Port) -> bool:
        return one.number == other.number or one.name == other.name or "" in (one.name, other.name)

    offered = {port for each in exports for port in each.ports}
    assert set(merged.ports) <= offered
    assert not any(itertools.starmap(clash, itertools.combinations(merged.ports, 2)))
    assert all(any(clash(port, kept) for kept in merged.ports) for port in offered)
    differing = {
        e.cluster for e in exports if (set(e.ports), e.properties) != (set(oldest.ports), oldest.properties)
    }
    assert set(itertools.chain(*merged.conflicts.values())) == differing


@seeded
@given(EXPORTS, st.sets(st.sampled_from("xyz")), st.sampled_from(["", "w"]))
def test_a_port_leads_to_the_reachable_or_preferred_clusters_that_export_it(
    exports: list[ExportedService], dead: set[str], preferred: str
) -> None:
    ports = merge(exports).ports
    endpoints = {
        e.cluster: map_ports((Subset((Address(e.cluster),), e.ports),), e.ports, ports) for e in exports
    }
    groups = select(endpoints, dead, preferred)
    for port in ports:
        serving = {e.cluster for e in exports if port.number in [each.number for each in e.ports]} - dead
        active = [each.cluster for each in groups if each.active and port in each.subset.ports]
        assert active == sorted(serving & {preferred} or serving)
    stored = {name: tuple(each.subset for each in groups if each.cluster == name) for name in endpoints}
    assert select(stored, dead, preferred) == groups, "a restart without the leader changes nothing"


def cluster(number: int, pods: str, services: str, **more: Any) -> Cluster:
    return Cluster(
        f"c{number}",
        (IPv4Network(services),),
        (IPv4Network(pods),),
        (),
        (IPv4Network(f"192.168.0.{number}"),),
        ClusterDetails(),
        **more,
    )


RANGES = st.sampled_from(["10.0.0.0/15", *(f"10.{n}.0.0/16" for n in range(6))])


@seeded
@given(st.lists(st.tuples(RANGES, RANGES), min_size=2, max_size=4))
def test_both_ends_agree_on_a_path_and_no_routed_ranges_overlap(ranges: list[tuple[str, str]]) -> None:
    clusters = {f"c{number}": cluster(number, *pair) for number, pair in enumerate(ranges)}
    accepted: dict[str, Any] = dict.fromkeys(clusters, ())
    views = {}
    for name in list(clusters) * 6:
        views[name] = view = decide(
            clusters[name], [c for c in clusters.values() if c.id != name], accepted[name]
        )
        accepted[name] = [(clusters[peer], each.path) for peer, each in view.items()]
        clusters[name] = replace(
            clusters[name], unusable={peer: each.unusable for peer, each in view.items()}
        )
        routed = [clusters[name].pods + clusters[name].services, *(each.ranges for each in view.values())]
        assert not any(
            a.overlaps(b) for one, other in itertools.combinations(routed, 2) for a in one for b in other
        )
    assert all(views[a][b].path == views[b][a].path for a, b in itertools.combinations(clusters, 2))


@pytest.mark.parametrize(
    ("peer", "path", "text"),
    [
        (cluster(2, "10.2.0.0/16", "10.96.0.0/16"), "direct", "own addresses"),
        (cluster(2, "10.1.2.0/24", "10.97.0.0/16"), "translated", "10.1.0.0/16 (the Pods of cluster c1)"),
        (cluster(2, "10.1.2.0/24", "10.96.0.0/12"), "refused", "10.96.0.0/16 (the Services of cluster c1)"),
        (cluster(2, "64.0.0.0/3", "224.0.0.0/16"), "refused", "larger than a /8"),
        (cluster(2, "192.168.0.0/24", "224.0.0.0/16"), "refused", "Nodes of cluster c1"),
        (cluster(2, "10.2.0.0/16", "10.97.0.0/16", public_keys={"k"}), "refused", "key of cluster c1"),
    ],
)
def test_an_overlap_is_named_and_refused_only_if_no_path_works(peer: Cluster, path: str, text: str) -> None:
    decision = decide(cluster(1, "10.1.0.0/16", "10.96.0.0/16", public_keys={"k"}), [peer])["c2"]
    assert decision.path == path
    assert text in decision.message


@pytest.mark.parametrize(
    ("pods", "services", "allowed", "path", "guarded", "warns"),
    [
        ("100.64.0.0/16", "172.20.0.0/16", (), "direct", 2, False),
        ("172.0.0.0/8", "10.97.0.0/16", (), "direct", 2, True),
        ("10.2.0.0/16", "11.0.0.0/16", (), "direct", 2, True),
        ("10.2.0.0/16", "11.0.0.0/16", ("10.0.0.0/8",), "direct", 1, False),
        ("11.0.0.0/16", "10.97.0.0/16", ("10.0.0.0/8",), "translated", 1, False),
        ("10.2.0.0/15", "11.0.0.0/16", ("10.2.0.0/16",), "refused", 0, False),
        ("10.2.0.0/15", "11.0.0.0/16", ("10.2.0.0/16", "10.3.0.0/16"), "direct", 1, False),
    ],
)
def test_ranges_outside_the_allowed_ones_are_neither_routed_nor_dropped(
    pods: str, services: str, allowed: tuple[str, ...], path: str, guarded: int, warns: bool
) -> None:
    local = cluster(1, "10.1.0.0/16", "10.96.0.0/16", allowed=tuple(map(IPv4Network, allowed)))
    decision = decide(local, [cluster(2, pods, services)])["c2"]
    assert (decision.path, len(decision.guarded), bool(decision.warning)) == (path, guarded, warns)


@pytest.mark.parametrize(
    "claim", [{"pods": "249.0.0.0/8", "services": "250.0.0.0/8"}, {"hosts": "198.18.53.64"}]
)
def test_an_older_member_cannot_take_the_wireguard_address_of_another(claim: dict[str, str]) -> None:
    local, older, younger = (cluster(n, f"10.{n}.0.0/16", f"10.10{n}.0.0/16") for n in (1, 2, 3))
    younger = replace(younger, hosts=(IPv4Network("198.18.70.237"),))  # same hash as the claimed host
    changes: dict[str, Any] = {key: (IPv4Network(value),) for key, value in claim.items()}
    peers, accepted = [replace(older, **changes), younger], [(older, "direct"), (younger, "direct")]
    assert {each.path for each in decide(local, peers, accepted).values()} == {"direct"}
    encrypted = decide(replace(local, public_keys=frozenset("k")), peers, accepted)
    assert (encrypted["c2"].path, encrypted["c3"].path) == ("refused", "direct")
    assert "WireGuard" in encrypted["c2"].message


@pytest.mark.parametrize(
    ("a_sees", "b_sees", "b_minute", "reached"),
    [
        ("ab", "ab", 5, True),
        ("ab", "b", 5, False),  # a has died
        ("a", "b", 5, True),  # both run, but have lost each other
        ("a", "b", 8, False),  # and then a has died
        ("ab", "b", 1, True),  # b died long ago, and a has just started
    ],
)
def test_only_live_gateways_vouch_for_a_cluster(
    a_sees: str, b_sees: str, b_minute: int, reached: bool
) -> None:
    def report(live: str, minute: int, reachable: bool) -> GatewayReport:
        peers = (PeerReport("west", "192.0.2.1", reachable),)
        return GatewayReport(live_gateways=tuple(live), peers=peers, time=f"2026-01-01T00:0{minute}:00Z")

    assert reachability({"a": report(a_sees, 5, True), "b": report(b_sees, b_minute, False)}) == {
        "west": reached
    }


def test_a_service_with_too_many_endpoints_exports_as_many_as_fit() -> None:
    addresses = tuple(Address(str(ip), "h" * 63) for ip in IPv4Network("100.100.128.0/21"))
    local = LocalService((Port(80),), Properties(), "10.96.0.9", (Subset(addresses, (Port(80),)),), False)
    spec, extensions = endpoints_payload(local, pod_endpoints=False)
    parsed = parse_endpoints({"metadata": {"annotations": extensions}, "spec": spec})
    assert parsed.pods[0].addresses == addresses[:MAX_ENDPOINTS]


@pytest.mark.parametrize(
    "subset",
    [
        {"addresses": [{"ip": "127.0.0.1"}]},
        {"addresses": [{"ip": "fd00::1"}]},
        {"addresses": [{"ip": "10.0.0.1", "hostname": "a.b"}]},
        {"addresses": [{"ip": "10.0.0.1"}] * (MAX_ENDPOINTS + 1)},
        {"ports": [{"port": 1}, {"port": 2}]},
        {"ports": [{"port": 1, "protocol": "ICMP"}]},
        {"ports": [{"port": 1, "appProtocol": "a b"}]},
    ],
)
def test_endpoints_that_kubernetes_would_reject_are_invalid(subset: dict[str, Any]) -> None:
    with pytest.raises(ValueError):
        parse_endpoints({"metadata": {}, "spec": {"endpoints": {"subsets": [subset]}}})
    with pytest.raises(ValueError):
        parse_endpoints(
            {"metadata": {"annotations": {names.POD_ENDPOINTS: details.encode([subset])}}, "spec": {}}
        )

"""Every reader of EndpointSlices agrees with an independent model of kube-proxy, on seeded random slices."""

from __future__ import annotations

import itertools
import json
import random
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from agent.core.services.endpoints import EndpointSlices
from agent.core.services.objects import Port, read_service
from agent.core.services.slices import Slice, read_slice
from agent.features.bgp.routes import service_routes
from agent.features.proxy.endpoints import NodeTopology, chosen
from agent.features.proxy.health import HealthServers
from agent.features.proxy.model import Frontend, FrontendType
from antctl.connections.ends import service_targets
from antctl.ui.overview.findings import is_ready
from apis.kubernetes.services import EndpointSlice, Service, ServicePort
from client import controller
from computation.clusterset import exports, merge
from controller.features.reachability import backends
from multicluster.member.services import derived, local
from tests.agent.proxy.test_health import WEB, ask, checked, reserve, running
from tests.agent.services.test_endpoints import listed

Document = dict[str, Any]
ZONES = {"a": "z1", "b": "z2", "c": ""}  # by Node
PORTS = {"http": 80, "admin": 81}
SPEC = {
    "clusterIPs": ["10.96.0.1", "fd00:96::1"],
    "externalIPs": ["192.0.2.1", "2001:db8::1"],
    "externalTrafficPolicy": "Local",
    "ports": [{"name": name, "port": number} for name, number in PORTS.items()],
}
SERVICE = {"metadata": {}, "spec": SPEC}
READY, DRAINING, DOWN = 2, 1, 0


def random_slice(rng: random.Random, name: str, network: int) -> Document:
    version, hinted, endpoints = rng.choice([4, 4, 6]), rng.random() < 0.6, []
    for number in rng.sample(range(1, 6), rng.randint(0, 4)):  # few addresses, so that slices overlap
        conditions = {
            "ready": rng.choice([None, True, False, False, False]),
            "serving": rng.choice([None, True, False]),
            "terminating": rng.choice([None, True, True, False]),
        }
        hints = {"forZones": [{"name": f"z{number % 3}"}], "forNodes": [{"name": "ab"[number % 2]}]}
        entry = {
            "addresses": [f"10.{network}.0.{number}" if version == 4 else f"fd00::{number}"],
            "nodeName": rng.choice([*ZONES, None]),
            "conditions": {key: value for key, value in conditions.items() if value is not None},
            "hints": hints if hinted else None,
        }
        endpoints.append({key: value for key, value in entry.items() if value})
    return {
        "metadata": {"namespace": "n", "name": name, "labels": {"kubernetes.io/service-name": "s"}},
        "addressType": f"IPv{version}",
        "ports": [{"name": each, "port": PORTS[each]} for each in rng.sample(list(PORTS), rng.randint(1, 2))],
        "endpoints": endpoints,
    }


def samples(network: int = 1) -> Iterator[list[Document]]:
    rng = random.Random(network)
    for _ in range(300):
        yield [random_slice(rng, f"s-{number}", network) for number in range(rng.randint(0, 4))]


# The model.


def health(entry: Document) -> int:
    conditions = {"ready": True, "serving": True, "terminating": False} | entry.get("conditions", {})
    if conditions["ready"]:
        return READY
    return DRAINING if conditions["serving"] and conditions["terminating"] else DOWN


def entries(slices: list[Document], version: int, port: str | None = None) -> list[Document]:
    return [
        entry
        for part in slices
        if part["addressType"] == f"IPv{version}"
        and port in (None, *(each["name"] for each in part["ports"]))
        for entry in part["endpoints"]
    ]


def healthiest(found: list[Document]) -> list[Document]:
    return [each for each in found if DOWN < health(each) == max(map(health, found))]


def on(node: str, found: list[Document]) -> list[Document]:
    return [each for each in found if each.get("nodeName") == node]


def ips(found: list[Document]) -> list[str]:
    return sorted({each["addresses"][0] for each in found})


def cluster_choices(found: list[Document], node: str, node_hints: bool) -> Iterator[list[str]]:
    """Yield each right answer. There are several if equally healthy duplicates differ in their hints."""
    copies = [[each for each in found if each["addresses"] == [ip]] for ip in ips(found)]
    for picked in itertools.product(*filter(None, (healthiest(on(node, each) or each) for each in copies))):
        used = healthiest(list(picked))
        if all("hints" in each and health(each) == READY for each in used):
            for_node = [each for each in used if node_hints and {"name": node} in each["hints"]["forNodes"]]
            used = (
                for_node
                or [each for each in used if {"name": ZONES[node]} in each["hints"]["forZones"]]
                or used
            )
        yield ips(used)


def attracting(found: list[Document], among: str = "abc") -> set[str]:
    return {each["nodeName"] for each in healthiest([each for node in among for each in on(node, found)])}


# The readers.


def decoded(slices: list[Document]) -> list[Slice]:
    return [read_slice(json.dumps(each).encode()) for each in slices]


def proxy(slices: list[Document], version: int, port: str, place: NodeTopology) -> Any:
    frontend = Frontend(FrontendType.NODE_PORT, None, 30000, local_only=True)
    return chosen(Port(port), version, [frontend], decoded(slices), place)


def addresses(endpoints: Any) -> list[str]:
    return [str(each.ip) for each in endpoints]


class Topology:
    graph = None

    def __init__(self, slices: list[Document]) -> None:
        self._slices = slices

    async def fetch(self, *_: object, **__: object) -> list[EndpointSlice]:
        return msgspec.convert(self._slices, list[EndpointSlice])

    async def ask(self, _: object) -> str:
        return "a Pod"


async def test_the_proxy_and_explain_select_the_same_endpoints() -> None:
    for slices, version, port in itertools.product(samples(), (4, 6), PORTS):
        found = entries(slices, version, port)
        fetched = await backends.fetch(Topology(slices), Service(), ServicePort(port), version)
        for (node, zone), node_hints in itertools.product(ZONES.items(), (False, True)):
            place = NodeTopology(node, zone, same_node=node_hints)
            cluster, here = map(addresses, proxy(slices, version, port, place))
            assert cluster in cluster_choices(found, node, node_hints), slices
            assert here == ips(healthiest(on(node, found))), slices
            view = SimpleNamespace(name=node, zone=zone, settings=SimpleNamespace(node_hints=node_hints))
            for local_only, expected in ((False, cluster), (True, here)):
                explained = backends.select(fetched, view, local_only)
                assert [each.endpoint.addresses[0] for each in explained] == expected, slices


def test_antctl_asks_about_an_endpoint_that_gets_connections() -> None:
    for slices, port in itertools.product(samples(), PORTS):
        expected = [ip for version in (4, 6) for ip in ips(healthiest(entries(slices, version, port)))]
        assert sorted(ip for ip, _ in service_targets(slices, {"name": port})) == expected, slices


async def test_the_health_check_counts_ready_local_endpoints() -> None:
    number, servers = reserve(), HealthServers(("127.0.0.1", reserve()))
    async with running(servers) as session:
        for slices in samples():
            for version, port in itertools.product((4, 6), PORTS):
                _, here = proxy(slices, version, port, NodeTopology("a"))
                servers.put(WEB._replace(port=port, version=version), checked(number, *here))
            count = max(
                len(ips([each for each in on("a", entries(slices, version)) if health(each) == READY]))
                for version in (4, 6)
            )
            assert (await ask(session, number))[:2] == (200 if count else 503, str(count)), slices


def test_bgp_advertises_where_connections_are_served() -> None:
    service = read_service(json.dumps(SERVICE).encode())
    for slices, node, version in itertools.product(samples(), ZONES, (4, 6)):
        routes = service_routes(service, decoded(slices), {"ClusterIP", "ExternalIP"}, node)
        types, found = {each.type for each in routes if each.version == version}, entries(slices, version)
        assert ("ServiceClusterIP" in types) == bool(healthiest(found)), slices
        assert ("ServiceExternalIP" in types) == (node in attracting(found)), slices


async def test_an_external_ip_goes_to_the_healthiest_nodes_of_its_pool() -> None:
    cache = EndpointSlices(None, everything=True)
    for slices in samples():
        await listed(cache, *(msgspec.Raw(json.dumps(each).encode()) for each in slices))
        for version, pool in itertools.product((4, 6), ("abc", "ab")):
            assert cache.nodes("n/s", version, set(pool)) == attracting(entries(slices, version), pool), (
                slices
            )


@pytest.mark.parametrize("pod_endpoints", [False, True])
def test_an_imported_service_selects_among_all_clusters(pod_endpoints: bool) -> None:
    for own, remote in zip(samples(1), samples(2), strict=True):
        spec, annotations = local.endpoints_payload(local.read_service({}, SERVICE, remote), pod_endpoints)
        export = exports.parse_endpoints({"metadata": {"annotations": annotations}, "spec": spec})
        ready = ips([each for each in entries(remote, 4) if health(each) == READY])
        seen_by_old_versions = {each.ip for part in export.pods or export.subsets for each in part.addresses}
        assert sorted(seen_by_old_versions) == ready, remote

        offered = export.with_terminating()
        assert bool(offered.subsets) == bool(healthiest(entries(remote, 4))), remote
        clusters = {
            "own": local.read_service({}, SERVICE, own).pods,
            "remote": offered.pods or offered.subsets,
        }
        metadata = {"name": "s", "namespace": "n", "uid": "u"}
        for preferred, port in itertools.product(("", "own"), PORTS):
            imported = list(
                derived.slices({"metadata": metadata}, merge.select(clusters, (), preferred), True)
            )
            stays = preferred and READY in map(health, entries(own, 4, port))
            expected = ips(healthiest(entries(own if stays else own + remote, 4, port)))
            assert addresses(proxy(imported, 4, port, NodeTopology("d"))[0]) == expected, (own, remote)


def test_the_list_of_controller_replicas_has_only_ready_ones() -> None:
    for part in itertools.chain.from_iterable(samples()):
        ready = [each for each in part["endpoints"] if health(each) == READY]
        assert list(filter(is_ready, part["endpoints"])) == ready
        found = controller._addresses(msgspec.convert({"items": [part]}, controller._Slices))
        assert sorted(each.rpartition(":")[0].strip("[]") for each in found) == ips(ready)

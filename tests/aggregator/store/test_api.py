"""Questions to the store, through its API and the client."""

from __future__ import annotations

import asyncio
import ipaddress
import json
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, aclosing
from pathlib import Path

import pytest
from msgspec.structs import replace

from aggregator.store import endpoint, sql
from apis.flow.query import FlowQuery
from apis.flow.record import FlowType
from client.endpoint import Endpoint
from client.errors import ApiError
from client.flows import follow_flows, list_flows
from client.rest import RestClient
from tests.aggregator.store.shop import Served, decided, flow, put, serving
from tests.support.waiting import eventually

FLOWS = [
    flow(
        "shop/web-1",
        "shop/db",
        1,
        destination_service_port_name="shop/db:sql",
        destination_cluster_ip="10.96.0.7",
    ),
    flow("shop/web-2", "192.0.2.9", 2, egress_name="out"),
    flow("office/pc", "shop/db", 3, **decided("ingress", 2, "shop/db", 2), **decided("egress", 1, "all", 3)),
    flow("office/pc", "bank/db", 4, **decided("egress", 3, "all", 3)),
    flow("2001:db8::1", "shop/web-1", 5, **decided("ingress", 1, "shop/web")),
    flow("office/pc", "bank/db", 6, **decided("ingress", 2)),
]


@pytest.fixture
async def served(tmp_path: Path) -> AsyncIterator[Served]:
    async with serving(tmp_path) as served:
        yield served


@pytest.fixture
async def rest(served: Served) -> AsyncIterator[RestClient]:
    async with RestClient(Endpoint(served.url)) as rest:
        yield rest


async def test_a_node_is_outside(served: Served, rest: RestClient) -> None:
    await put(served.store, flow("10.10.1.1", "shop/web", 1, flow_type=FlowType.INTER_NODE), flow())
    assert [each.source_ip for each in await list_flows(rest, FlowQuery(source="outside"))] == ["10.10.1.1"]


async def test_each_condition(served: Served, rest: RestClient) -> None:
    await put(served.store, *FLOWS)
    for query, expected in {
        FlowQuery(): [1, 2, 3, 4, 5, 6],
        FlowQuery(limit=2): [5, 6],
        FlowQuery(namespace="shop"): [1, 2, 3, 5],
        FlowQuery(source="shop/web-1"): [1],
        FlowQuery(source="shop/web-*"): [1, 2],
        FlowQuery(source="office/*", namespace="shop"): [3],
        FlowQuery(destination="db"): [1, 3, 4, 6],
        FlowQuery(source="outside"): [5],
        FlowQuery(destination="outside"): [2],
        FlowQuery(destination="service/shop/db"): [1],
        FlowQuery(destination="service/shop/d"): [],
        FlowQuery(destination="10.96.0.7"): [1],
        FlowQuery(source="2001:DB8:0::1"): [5],
        FlowQuery(denied=True): [3, 4, 6],
        FlowQuery(allowed=True): [1, 2, 5],
        FlowQuery(policy="all"): [3, 4],
        FlowQuery(policy="all", denied=True): [4],
        FlowQuery(policy="shop/db"): [3],
        FlowQuery(policy="AntreaNetworkPolicy:shop/db"): [3],
        FlowQuery(policy="K8sNetworkPolicy:shop/db"): [],
        FlowQuery(policy="bank/db"): [],
        FlowQuery(policy="bank/db", isolation=True): [6],
        FlowQuery(policy="bank/db", isolation=True, namespace="shop"): [],
        FlowQuery(egress="out"): [2],
        FlowQuery(egress="' OR 1=1 --"): [],
    }.items():
        assert [each.destination_transport_port for each in await list_flows(rest, query)] == expected, query


async def test_cidrs_hold_what_ipaddress_says(served: Served, rest: RestClient) -> None:
    addresses = ["1.2.3.4", "1.2.3.40", "1.20.3.4", "11.2.3.4", "1.2.130.0", "::1", "a::", "a::1:0", "a0::5"]
    addresses += ["a:0:1:2:3:4:5:6", "a:8000::3:4:5:6"]
    await put(served.store, *map(flow, addresses))
    for cidr in "0.0.0.0/0 1.2.3.4/30 1.2.0.0/17 1.0.0.0/8 ::/0 ::/127 a::/17 a::/112 a:0:1::/48".split():  # noqa: SIM905
        expected = [each for each in addresses if ipaddress.ip_address(each) in ipaddress.ip_network(cidr)]
        assert [each.source_ip for each in await list_flows(rest, FlowQuery(source=cidr))] == expected, cidr


@pytest.mark.parametrize("exact", [100, 2])
async def test_sums_count_a_long_connection_once(
    served: Served, rest: RestClient, exact: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sql, "EXACT", exact)
    long = flow(port=1, sent=5000)
    chatty = flow(port=3, sent=1, packet_delta_count=99)
    later = replace(long, packet_total_count=8, octet_total_count=10000)
    await put(served.store, long, later, flow(port=2), flow(port=2), chatty)
    for top, expected in {"bytes": (1, 10000, 1), "connections": (2, 2400, 2), "packets": (3, 1, 1)}.items():
        first, _, _ = await list_flows(rest, FlowQuery(top=top))
        assert (first.destination_transport_port, first.octet_total_count, first.connections) == expected


async def test_each_address_of_an_egress_has_its_own_sum(served: Served, rest: RestClient) -> None:
    ips = {"192.0.2.100", "192.0.2.101"}
    await put(served.store, *(flow(egress_name="shop", egress_ip=ip) for ip in ips))
    assert {each.egress_ip for each in await list_flows(rest, FlowQuery(top="connections"))} == ips


async def test_only_the_path_names_the_namespace(served: Served, rest: RestClient) -> None:
    await put(served.store, *FLOWS)
    for other in ("", "shop"):
        answer = json.loads(await rest.get(FlowQuery(namespace="bank").path(), {"namespace": other}))
        assert [each["destinationTransportPort"] for each in answer["items"]] == [4, 6]


async def test_bad_questions_are_refused(rest: RestClient) -> None:
    for parameters in (
        {"limit": "10001"}, {"limit": "x"}, {"since": "-1"}, {"since": "9" * 40}, {"top": "1; SELECT 1"},
        {"source": "10.0.0.0/33"}, {"source": "a/b/c"}, {"source": "*/x"}, {"policy": "\0"},
        {"egress": "x" * 2000}, {"fieldSelector": "metadata.name=1"}, {"watch": "1", "top": "bytes"},
        {"watch": "1", "source": "/"},
    ):  # fmt: skip
        with pytest.raises(ApiError) as refused:
            await rest.get(FlowQuery().path(), parameters)
        assert refused.value.status == 400, parameters


async def test_watches_are_bounded(rest: RestClient, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(endpoint, "AT_ONCE", 4)
    async with AsyncExitStack() as watches:
        for _ in range(2):
            await watches.enter_async_context(rest.stream(FlowQuery().path(), query={"watch": 1}))
        with pytest.raises(ApiError, match="429"):
            await anext(follow_flows(rest, FlowQuery()))
        assert await list_flows(rest, FlowQuery()) == []


async def test_a_follower_gets_each_record_once_also_over_a_restart(tmp_path: Path) -> None:
    seen: list[int] = []
    told: list[str] = []

    async def follow(url: str, after: int) -> None:
        async with (
            RestClient(Endpoint(url)) as rest,
            aclosing(follow_flows(rest, FlowQuery(namespace="shop"), str(after), told.append)) as batches,
        ):
            async for flows in batches:
                seen.extend(each.destination_transport_port for each in flows)

    async with serving(tmp_path) as served:
        await put(served.store, flow(port=9999))
        task = asyncio.create_task(follow(served.url, (await served.store.ask(FlowQuery())).newest))
        await put(served.store, flow("a/b", "c/d"), *(flow(port=port) for port in range(2500)))
        await eventually(lambda: len(seen) >= 2500, timeout=120)
    await eventually(lambda: told, timeout=120)
    async with serving(tmp_path, served.port) as served:
        await put(served.store, flow(port=2500))
        await eventually(lambda: len(seen) > 2500, timeout=120)
        task.cancel()
        await asyncio.wait([task])
    assert seen == list(range(2501))
    assert told[-1] == "", "the end of the gap is told, too"

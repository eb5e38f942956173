"""Slices by the Service that they belong to, and who hears of them."""

from __future__ import annotations

from ipaddress import ip_address
from typing import Any

import msgspec

from agent.core.services.endpoints import EndpointSlices
from agent.core.services.watches import ServiceWatches
from client.endpoint import Endpoint
from client.rest import RestClient
from client.watch import WatchFrame


def raw(name: str, service: str, *nodes: str) -> msgspec.Raw:
    document: dict[str, Any] = {
        "metadata": {"namespace": "n", "name": name, "labels": {"kubernetes.io/service-name": service}},
        "addressType": "IPv4",
        "endpoints": [{"addresses": ["10.0.0.1"], "nodeName": node} for node in nodes],
    }
    return msgspec.Raw(msgspec.json.encode(document))


async def listed(slices: EndpointSlices, *items: msgspec.Raw) -> None:
    await slices.list_started()
    await slices.list_page(items)
    await slices.list_finished()


async def test_slices_of_a_service_come_change_and_go() -> None:
    slices = EndpointSlices(RestClient(Endpoint("http://127.0.0.1")), everything=True)
    told: list[str] = []
    slices.on_service(told.append)
    slices.follow({"n/empty", "n/s"})
    assert slices.nodes("n/s", 4) is None
    await listed(slices, raw("s-1", "s", "n1"), raw("s-2", "s", "n2", "n3"))
    assert sorted(set(told)) == ["n/empty", "n/s"]  # that it has none is news as well
    assert slices.nodes("n/s", 4) == {"n1", "n2", "n3"}
    assert (slices.nodes("n/s", 6), slices.nodes("n/other", 4)) == (frozenset(), frozenset())
    told.clear()
    await slices.events([WatchFrame("MODIFIED", raw("s-2", "t", "n2"))])  # a label can change
    assert sorted(told) == ["n/s", "n/t"]
    assert (slices.nodes("n/s", 4), slices.nodes("n/t", 4)) == ({"n1"}, {"n2"})
    await listed(slices)
    assert not slices.of("n/s")
    assert not slices.of("n/t")


async def test_where_the_control_plane_is() -> None:
    watches = ServiceWatches(RestClient(Endpoint("https://192.0.2.1:6443")), all_endpoints=True)
    await listed(watches.endpoints, raw("k-1", "kubernetes", "n1"), raw("a-1", "antrea", "n1", "n2"))
    assert watches.control_plane("other") == [ip_address("192.0.2.1")]
    assert watches.control_plane("n") == [ip_address("192.0.2.1"), ip_address("10.0.0.1")]
    named = ServiceWatches(RestClient(Endpoint("https://api.example:6443")), all_endpoints=True)
    assert named.control_plane("n") == []

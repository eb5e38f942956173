"""``antctl get featuregates`` from end to end: ConfigMaps as recorded, the list, and what is printed."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from aiohttp import web

from antctl.commands.featuregates import render
from client.endpoint import Endpoint
from client.rest import RestClient
from controller.features.infos.paths import FeatureGatesPath
from lab import gates as lab_gates
from lab.directory import LabFacts
from runtime.features import FeatureGates
from tests.controller.admission.replay import webhooks
from tests.support.gates import with_our_defaults

CASES = json.loads((Path(__file__).parents[1] / "data" / "antctl" / "featuregates.json").read_text())["cases"]
# The recorded controller ran with these; "fg-default-…" without any.
RECORDED_GATES = {
    "AntreaIPAM": True, "SupportBundleCollection": True, "L7NetworkPolicy": True, "ExternalNode": True,
}  # fmt: skip
OWN_CONFIG = {
    "antrea-agent.conf": "featureGates:\n  Multicast: false\n  NodeLatencyMonitor: true\n",
    "antrea-controller.conf": "featureGates:\n" + "".join(f"  {name}: true\n" for name in RECORDED_GATES),
}


class ConfigMaps:
    """The part of the Kubernetes API that is asked."""

    def __init__(self) -> None:
        self.items: list[dict[str, Any]] = []
        self.app = web.Application()
        self.app.router.add_get("/api/v1/namespaces/kube-system/configmaps", self._list)
        self.app.router.add_get("/api/v1/namespaces/kube-system/configmaps/{name}", self._get)

    async def _list(self, request: web.Request) -> web.Response:
        return web.json_response({"items": self.items})

    async def _get(self, request: web.Request) -> web.Response:
        for item in self.items:
            if item["metadata"]["name"] == request.match_info["name"]:
                return web.json_response(item)
        return web.json_response({"kind": "Status", "code": 404}, status=404)


@pytest_asyncio.fixture
async def config_maps() -> AsyncIterator[tuple[ConfigMaps, RestClient]]:
    maps = ConfigMaps()
    runner = web.AppRunner(maps.app)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    port = runner.addresses[0][1]
    async with RestClient(Endpoint(f"http://127.0.0.1:{port}")) as client:
        yield maps, client
    await runner.cleanup()


def own_config_map() -> dict[str, Any]:
    return {"metadata": {"name": "antrea-config", "namespace": "kube-system"}, "data": OWN_CONFIG}


RENDERED = [case for case in CASES if case["stdout"] and case["exitCode"] == 0]


@pytest.mark.parametrize("case", RENDERED, ids=lambda case: case["name"])
async def test_gates_are_listed_as_recorded(
    case: dict[str, Any], config_maps: tuple[ConfigMaps, RestClient]
) -> None:
    maps, client = config_maps
    given = case.get("given") or {}
    maps.items = list(given.get("configMaps", [own_config_map()]))
    if case["name"] == "fg-with-windows":
        maps.items.append(own_config_map())
    gates = FeatureGates("C", given.get("controllerGates", RECORDED_GATES))

    listed = await FeatureGatesPath(client, "kube-system", gates).list()

    assert render(listed) == with_our_defaults(case["stdout"])


async def test_without_a_config_map_the_running_gates_are_listed(
    config_maps: tuple[ConfigMaps, RestClient],
) -> None:
    _, client = config_maps
    listed = await FeatureGatesPath(client, "kube-system", FeatureGates("C", {"Multicast": False})).list()
    found = {(entry["component"], entry["name"]): entry["status"] for entry in listed}
    assert found["controller", "Multicast"] == "Disabled"
    assert found["controller", "AntreaPolicy"] == "Enabled"


async def test_the_gates_of_a_labs_agents_are_listed(config_maps: tuple[ConfigMaps, RestClient]) -> None:
    maps, client = config_maps
    in_file = {"featureGates": {"L7FlowExporter": True}}
    facts = LabFacts("lab", "t", feature_gates={"FlowExporter": True}, agent_settings=in_file)
    maps.items = lab_gates.config_maps(facts)
    listed = await FeatureGatesPath(client, "kube-system", FeatureGates("C")).list()
    assert {"FlowExporter", "L7FlowExporter"} <= {e["name"] for e in listed if e["status"] == "Enabled"}


async def test_the_agents_all_alpha_is_applied(config_maps: tuple[ConfigMaps, RestClient]) -> None:
    maps, client = config_maps
    data = {"antrea-agent.conf": "featureGates: {AllAlpha: true, BGPPolicy: false}"}
    maps.items = [own_config_map() | {"data": data}]
    gates = await FeatureGatesPath(client, "kube-system", FeatureGates("C")).list()
    agent = {gate["name"]: gate["status"] for gate in gates if gate["component"] == "agent"}
    assert (agent["TrafficControl"], agent["BGPPolicy"]) == ("Enabled", "Disabled")


async def test_gates_are_read_as_the_daemons_read_them(config_maps: tuple[ConfigMaps, RestClient]) -> None:
    maps, client = config_maps
    data = {"antrea-agent.conf": "featureGates: {Egress: null, BGPPolicy: 'on'}"}
    maps.items = [own_config_map() | {"data": data}]
    gates = await FeatureGatesPath(client, "kube-system", FeatureGates("C")).list()
    agent = {gate["name"]: gate["status"] for gate in gates if gate["component"] == "agent"}
    assert (agent["Egress"], agent["BGPPolicy"]) == ("Disabled", "Enabled")


async def creation_warnings(
    kind: str, gates: dict[str, bool], client: RestClient | None, **fields: object
) -> list[str]:
    created = {"kind": kind, **fields}
    request = {"kind": {"kind": kind}, "resource": {}, "operation": "CREATE", "object": created}
    async with webhooks(gates, client=client) as served:
        verdict = await served.review("/validate/featuregate", request)
    assert verdict["allowed"]
    return verdict.get("warnings", [])


@pytest.mark.parametrize(
    ("kind", "agents", "controller", "named"),
    [
        ("TrafficControl", "{}", {}, "TrafficControl is true in antrea-agent.conf"),
        ("TrafficControl", "{}", {"AllAlpha": True}, "TrafficControl is true in antrea-agent.conf"),
        ("TrafficControl", "{TrafficControl: true}", {}, None),
        ("TrafficControl", "{AllAlpha: true}", {}, None),
        ("TrafficControl", None, {"TrafficControl": True}, None),
        ("FlowExporterDestination", None, {}, "FlowExporter is true in antrea-agent.conf"),
        ("ExternalIPPool", "{}", {}, None),
        ("ExternalIPPool", "{AllBeta: }", {}, "EgressSeparateSubnet is true in antrea-agent.conf"),
        ("AdminNetworkPolicy", "{AllAlpha: true}", {}, "is true in antrea-controller.conf"),
        ("AdminNetworkPolicy", "{}", {"AdminNetworkPolicy": True}, None),
    ],
)
async def test_an_object_whose_gate_is_off_is_admitted_with_a_warning(
    kind: str,
    agents: str | None,
    controller: dict[str, bool],
    named: str | None,
    config_maps: tuple[ConfigMaps, RestClient],
) -> None:
    maps, client = config_maps
    if agents:
        maps.items = [own_config_map() | {"data": {"antrea-agent.conf": f"featureGates: {agents}"}}]
    warnings = await creation_warnings(kind, controller, client)
    assert [named in each for each in warnings] == [True] if named else not warnings


async def test_a_gate_that_cannot_be_read_causes_no_warning() -> None:
    assert await creation_warnings("TrafficControl", {}, None) == []


@pytest.mark.parametrize(
    ("protocol", "enabled", "expected"),
    [
        ({"ipfix": {"transport": "udp"}}, True, ["lost without an error"]),
        ({"ipfix": {"transport": "udp"}}, False, ["feature gate", "lost without an error"]),
        ({"ipfix": {"transport": "tcp"}}, True, []),
        ({"grpc": {}}, True, []),
        ("udp", True, []),
    ],
)
async def test_a_flow_destination_over_udp_is_admitted_with_a_warning(
    protocol: object, enabled: bool, expected: list[str], config_maps: tuple[ConfigMaps, RestClient]
) -> None:
    gates, spec = {"FlowExporter": enabled}, {"protocol": protocol}
    warnings = await creation_warnings("FlowExporterDestination", gates, config_maps[1], spec=spec)
    assert all(text in warning for text, warning in zip(expected, warnings, strict=True))

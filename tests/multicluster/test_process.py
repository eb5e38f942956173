"""antrea-mc-controller's configuration and its process."""

from __future__ import annotations

from pathlib import Path

import aiohttp
import pytest
from aiohttp import test_utils, web

from client.endpoint import Endpoint
from client.resources import CLUSTER_SETS, CONFIG_MAPS, LEASES
from client.rest import RestClient
from multicluster import config
from multicluster.member.discovery import discover_service_cidr
from runtime.errors import ConfigurationError
from tests.multicluster.clusters import ClusterSet, reserved_port
from tests.support import periods


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("serviceCIDR: fd00::/112", "serviceCIDR .* write an IPv4 range"),
        ("podCIDRs: ['', nonsense]", "podCIDRs .* 'nonsense'"),
        ("allowedPeerCIDRs: ['']", "allowedPeerCIDRs .* write an IPv4 range"),
        ("endpointIPType: NodePort", "endpointIPType .* ClusterIP or PodIP"),
        ("gatewayIPPrecedence: any", "gatewayIPPrecedence .* private"),
        ("metrics: {bindAddress: '8080'}", "metrics.bindAddress .* HOST:PORT"),
        ("podCidrs: [10.0.0.0/16]", "did you mean podCIDRs"),
    ],
)
def test_a_bad_setting_is_named(tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "config").write_text(text)
    with pytest.raises(ConfigurationError, match=message):
        config.load(str(tmp_path / "config"), "member")


@pytest.mark.daemons
async def test_the_process_serves_its_endpoints_and_takes_the_lease(clusters: ClusterSet) -> None:
    leader = clusters.leader
    await leader.stop()
    await leader.delete(CLUSTER_SETS, "set")
    await leader.join(leader.api)
    with reserved_port() as health, reserved_port() as metrics:
        settings = {"health": {"healthProbeBindAddress": health}, "metrics": {"bindAddress": metrics}}
        async with leader.process(**settings) as process, aiohttp.ClientSession() as http:
            await leader.expect_condition(CLUSTER_SETS, "set", "Ready True")
            await leader.expect(CONFIG_MAPS, "antrea-mc-ca", "kind", "ConfigMap")
            assert await leader.get(LEASES, "antrea-mc-controller", "spec", "holderIdentity")
            seconds = await leader.get(LEASES, "antrea-mc-controller", "spec", "leaseDurationSeconds")
            assert seconds == periods.LEASE_SECONDS
            assert await (await http.get(f"http://{health}/readyz")).text() == "ok"
            assert 'name="mc-members"' in await (await http.get(f"http://{metrics}/metrics")).text()
    assert process.returncode == 0


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        (
            "the provided IP (0.0.0.0) is not in the valid range. The range of valid IPs is 10.96.0.0/12",
            "10.96.0.0/12",
        ),
        ("the provided network does not match the current range", ""),
    ],
)
async def test_an_older_kubernetes_reveals_the_service_range_in_a_dry_run(
    message: str, expected: str
) -> None:
    async def reject(request: web.Request) -> web.Response:
        assert request.query["dryRun"] == "All"
        return web.json_response({"message": message}, status=422)

    application = web.Application()
    application.router.add_post("/api/v1/namespaces/kube-system/services", reject)
    async with (
        test_utils.TestServer(application) as server,
        RestClient(Endpoint(str(server.make_url("")))) as client,
    ):
        assert await discover_service_cidr(client, "kube-system") == expected

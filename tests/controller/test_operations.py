"""What operators rely on: upstream's metrics, the cluster identity, TLS settings and uninstalling."""

from __future__ import annotations

import asyncio
import json
import ssl
import time
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
import yaml

from apis.flow import standin
from apiserver.dynamiccertificates.rotation import split
from client.resources import API_SERVICES, CONFIG_MAPS, CP_NETWORK_POLICIES, NAMESPACES
from controller.features.installation import apiservice
from tests.controller.control_plane import ControlPlane, running
from tests.controller.objects import namespace
from tests.deploy import monitoring
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.daemons, pytest.mark.asyncio(loop_scope="module")]

POLICY = """
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: measured}
spec: {priority: 1, appliedTo: [{podSelector: {}}], ingress: [{action: Drop, from: [{podSelector: {}}]}]}
"""
POOL = """
apiVersion: crd.antrea.io/v1beta1
kind: ExternalIPPool
metadata: {name: measured}
spec: {ipRanges: [{start: 192.0.2.1, end: 192.0.2.4}], nodeSelector: {}}
"""
IDENTITY = CONFIG_MAPS.path("antrea-cluster-identity", "kube-system")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def plane(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ControlPlane]:
    async with running(tmp_path_factory.mktemp("plane")) as made:
        yield made


async def test_upstreams_metrics_count_a_new_policy(plane: ControlPlane) -> None:
    async def scrape() -> dict[str, float]:
        lines = (await plane.direct.get("/metrics", accept="*/*")).decode().splitlines()
        pairs = (line.rsplit(" ", 1) for line in lines if not line.startswith("#"))
        return {name.removeprefix("antrea_controller_"): float(value) for name, value in pairs}

    async def status_written() -> bool:
        return (await scrape())["acnp_status_updates"] > 0

    before = await scrape()
    await plane.create(yaml.safe_load(POLICY))
    await eventually(status_written, "the policy's status is counted", ignoring=API_ERRORS)
    after = await scrape()
    assert after["annp_status_updates"] == 0
    for kind in ("address_group", "applied_to_group", "network_policy"):
        assert before[f"length_{kind}_queue"] == 0
        for name in (f"{kind}_processed", f"{kind}_sync_duration_milliseconds_sum"):
            assert after[name] > before[name] == 0


async def test_the_metrics_of_the_alerts_and_the_dashboard_are_exported(plane: ControlPlane) -> None:
    async def scrape() -> str:
        text = (await plane.direct.get("/metrics", accept="*/*")).decode()
        return text if 'external_ip_pool_capacity{pool="measured"} 4.0' in text else ""

    await plane.create(yaml.safe_load(POOL))
    text = await eventually(scrape, "the pool's size is exported", ignoring=API_ERRORS)
    assert monitoring.missing_metrics("controller", text) == set()
    assert 'external_ip_pool_used{pool="measured"} 0.0' in text
    expiry = float(text.partition("\nantrea_controller_certificate_expiration_seconds ")[2].split()[0])
    assert (expiry - time.time()) / 86400 == pytest.approx(365, abs=2)


async def test_the_cluster_identity_is_the_uid_of_kube_system(plane: ControlPlane) -> None:
    identity = await eventually(lambda: plane.json(IDENTITY), "the ConfigMap exists", ignoring=API_ERRORS)
    assert identity["data"] == {"uuid": (await plane.json(NAMESPACES.path("kube-system")))["metadata"]["uid"]}


@pytest.mark.parametrize("replaced", [False, True])
async def test_the_aggregators_apiservice_is_deleted_only_with_its_namespace(
    plane: ControlPlane, replaced: bool
) -> None:
    async def unregistered() -> bool:
        return apiservice.NAME.encode() not in await plane.kube.get(API_SERVICES.path())

    manifests = Path(__file__).parents[2] / "deploy/flow-aggregator/service.yaml"
    (registration,) = (d for d in yaml.safe_load_all(manifests.read_text()) if d["kind"] == "APIService")
    await plane.create(namespace("flow-aggregator"), registration)
    await asyncio.sleep(1)  # the controller checks an unavailable APIService at once
    assert not await unregistered()
    saved = {standin.SAVED: json.dumps(registration["spec"]["service"])}
    if replaced:
        patch = {"metadata": {"annotations": saved}, "spec": {"service": {"name": "antrea"}}}
        await plane.kube.patch(API_SERVICES.path(apiservice.NAME), patch)
        discovery = "/apis/flow.antrea.io/v1alpha1"
        await eventually(lambda: plane.json(discovery), "the controller stands in", ignoring=API_ERRORS)
        assert not await unregistered()
    await plane.kube.delete(NAMESPACES.path("flow-aggregator"))
    await eventually(unregistered, "the APIService is deleted", ignoring=API_ERRORS)


async def test_rsa_cipher_suites_replace_a_stored_ecdsa_certificate(plane: ControlPlane) -> None:
    await plane.kill("controller")
    await plane.start_controller(tlsCipherSuites="TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256")
    await eventually(
        lambda: "Serving a new certificate" in plane.log("controller"), "it is replaced", timeout=90
    )
    _, new_ca = split((plane.run_dir / "antrea-controller-self-signed/antrea-controller.crt").read_bytes())
    for version, cipher in (
        (ssl.TLSVersion.TLSv1_2, "ECDHE-RSA-AES128-GCM-SHA256"),
        (ssl.TLSVersion.TLSv1_3, "TLS_AES_256_GCM_SHA384"),
    ):
        context = ssl.create_default_context(cadata=new_ca.decode())
        context.maximum_version = version
        _, writer = await asyncio.open_connection("127.0.0.1", plane.controller_port, ssl=context)
        assert writer.get_extra_info("cipher")[0] == cipher
        writer.close()
    await eventually(
        lambda: plane.kube.get(CP_NETWORK_POLICIES.path()),
        "client certificates still work",
        ignoring=API_ERRORS,
    )


async def test_controller_serves_although_it_cannot_write_its_run_directory(tmp_path: Path) -> None:
    async with running(tmp_path) as plane:
        await plane.kill("controller")
        (file := tmp_path / "not-a-directory").touch()
        await plane.start_controller(runDir=str(file))
        assert await plane.ready()
        assert f"{file}/apiserver/loopback-client-token cannot be written" in plane.log("controller")

"""The controller and the flow aggregator hand the APIService of flow.antrea.io to each other."""

from __future__ import annotations

import asyncio
import json
from base64 import b64encode
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from aggregator.certificates import NAME, Certificates
from apis.flow.standin import ALLOWED, API_SERVICE, SAVED
from apiserver.issuing import create_authority
from apiserver.server import ApiServer
from client import kubeconfig
from client.resources import API_SERVICES
from client.rest import RestClient
from controller.features.installation import standin
from lab import apply, bootstrap
from lab.supervisor import flows
from runtime.tasks import Supervisor
from tests.lab.api.process import ROOT, LabApi
from tests.support.waiting import eventually

pytestmark = pytest.mark.daemons

PATH = API_SERVICES.path(API_SERVICE)
AGGREGATOR = {"name": NAME, "namespace": NAME, "port": 443}
CONTROLLER = {"name": "antrea", "namespace": "kube-system", "port": 443}


@pytest.fixture
async def kube(tmp_path: Path) -> AsyncIterator[RestClient]:
    """An API with the APIServices of both manifests. They have no Services, and so are unavailable."""
    api = LabApi(tmp_path, ["--no-scheduler"])
    await asyncio.to_thread(api.start)
    try:
        async with RestClient(await kubeconfig.load(str(tmp_path / "kubeconfig"))) as client:
            documents = apply.read([ROOT / "deploy/base/apiservices.yaml"]) + apply.read(flows.MANIFESTS)
            await bootstrap.install(
                client, [d for d in documents if d["kind"] in ("Namespace", "APIService")]
            )
            yield client
    finally:
        api.stop()


async def spec(kube: RestClient, key: str) -> Any:
    return json.loads(await kube.get(PATH))["spec"].get(key)


async def test_the_controller_stands_in_if_allowed_and_an_unreachable_aggregator_backs_off(
    kube: RestClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(standin, "GRACE_SECONDS", 0)
    await kube.patch(PATH, {"metadata": {"annotations": {ALLOWED: None}}})
    supervisor, server = Supervisor(), ApiServer(title="tests", version={})
    controller = standin.StandIn(kube, kube, server)
    supervisor.start("watch", controller.watch)
    supervisor.start("run", controller.run)
    try:
        await asyncio.sleep(1)
        assert await spec(kube, "service") == AGGREGATOR, "an older aggregator would not take it back"
        await kube.patch(PATH, {"metadata": {"annotations": {ALLOWED: "true"}}})
        await eventually(lambda: spec(kube, "service"), equals=CONTROLLER)
        assert server.registry.has_group("flow.antrea.io")

        bundle = b64encode(create_authority("rotated").certificate).decode()
        await kube.patch(API_SERVICES.path("v1beta1.system.antrea.io"), {"spec": {"caBundle": bundle}})
        await eventually(lambda: spec(kube, "caBundle"), equals=bundle)
    finally:
        await supervisor.close()

    replaced = json.loads(await kube.get(PATH))
    await Certificates(kube, "default", "").sync()
    assert await spec(kube, "service") == CONTROLLER, "it belongs to the aggregator of another Namespace"
    aggregator = Certificates(kube, NAME, "")
    await aggregator.sync()
    assert await spec(kube, "service") == AGGREGATOR
    assert await spec(kube, "caBundle") != bundle

    saved = {SAVED: replaced["metadata"]["annotations"][SAVED]}
    await kube.patch(PATH, {"metadata": {"annotations": saved}, "spec": replaced["spec"]})
    await aggregator.sync()
    assert await spec(kube, "service") == CONTROLLER, "Namespaces need time to be deleted"


async def test_the_aggregator_serves_a_certificate_before_the_api_service_gets_its_ca(
    kube: RestClient,
) -> None:
    def fail(_: object) -> None:
        raise OSError("not served")

    aggregator, served = Certificates(kube, NAME, ""), []
    with pytest.raises(OSError, match="not served"):
        await aggregator.sync(fail)
    assert await spec(kube, "caBundle") is None
    await aggregator.sync(served.append)
    assert [await spec(kube, "caBundle")] == [b64encode(each.authority).decode() for each in served]

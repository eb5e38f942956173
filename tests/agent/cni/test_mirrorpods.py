"""Static pods: the runtime knows them by kubelet's hash, the API by the uid of their mirror pod."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
from aiohttp import web

from agent.core.cni.errors import TRY_AGAIN_LATER, CNIError
from agent.core.cni.mirrorpods import MirrorPods
from agent.core.cni.pods import LocalPod, uid_unless_ended
from agent.core.cni.recovery import gone
from agent.core.cni.requests import NetworkConfig, Request
from agent.core.interfaces import InterfaceStore
from agent.features.pods.deleted import MissingMirrors
from agent.net.model import PodInterface
from client.endpoint import Endpoint
from client.informer import Informer
from client.rest import RestClient
from client.watch import WatchFrame
from runtime.health import LASTING

HASH, OTHER, UID = "0123456789abcdef" * 2, "f" * 32, "5f6ab9d2-7d7d-40f4-afe5-808db370c4f4"


class Api:
    """Lists the pods of a namespace by name; ``mirrors`` is what it has, a hash for each name."""

    def __init__(self) -> None:
        self.mirrors: dict[str, str] = {}
        self.asked = asyncio.Event()
        self.away = False

    async def pods(self, request: web.Request) -> web.Response:
        name = request.query["fieldSelector"].removeprefix("metadata.name=")
        self.asked.set()
        if self.away:
            return web.json_response({"kind": "Status", "code": 503}, status=503)
        annotations = {"kubernetes.io/config.hash": self.mirrors.get(name)}
        metadata = {"namespace": "default", "name": name, "uid": UID, "annotations": annotations}
        return web.json_response({"items": [{"metadata": metadata}] if name in self.mirrors else []})


@pytest.fixture
def api() -> Api:
    return Api()


@pytest.fixture
async def mirrors(api: Api) -> AsyncIterator[MirrorPods]:
    app = web.Application()
    app.router.add_get("/api/v1/namespaces/default/pods", api.pods)
    runner = web.AppRunner(app)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    port = runner.addresses[0][1]
    async with RestClient(Endpoint(f"http://127.0.0.1:{port}")) as client:
        yield MirrorPods(client)
    await runner.cleanup()


def request(uid: str) -> Request:
    return Request("ADD", "cid", "", "eth0", NetworkConfig(), b"", "1.0.0", "web-n1", "default", uid)


async def test_a_static_pod_is_found_by_its_hash_once_there_is_a_mirror_pod(
    api: Api, mirrors: MirrorPods
) -> None:
    api.mirrors["web-n1"] = OTHER  # of the file as it was
    asking = asyncio.create_task(mirrors.uid(request(HASH), 20))
    await asyncio.wait_for(api.asked.wait(), 60)
    assert not asking.done()
    api.mirrors["web-n1"] = HASH
    assert await asking == UID


async def test_without_a_mirror_pod_nobody_knows_the_policies(mirrors: MirrorPods) -> None:
    with pytest.raises(CNIError, match="default/web-n1 is a static pod") as caught:
        await mirrors.uid(request(HASH), 0.1)
    assert caught.value.code == TRY_AGAIN_LATER


async def test_other_pods_are_not_looked_for(api: Api, mirrors: MirrorPods) -> None:
    assert await mirrors.uid(request(UID), 20) == UID
    assert not api.asked.is_set()


async def test_an_api_that_does_not_answer_is_not_waited_for(api: Api, mirrors: MirrorPods) -> None:
    api.away = True
    assert await mirrors.uid(request(HASH), 20) == HASH


@pytest.mark.parametrize(
    ("runtime_uid", "pod", "ended"),
    [
        (UID, {"uid": UID}, False),
        (UID, {"uid": "another"}, True),
        (UID, None, True),
        (HASH, {"uid": UID, "config_hash": HASH}, False),
        (HASH, {"uid": UID, "config_hash": OTHER}, True),
        (HASH, None, False),  # it runs on when its mirror pod is deleted
        ("", {"uid": UID}, False),  # attached by an agent that did not write it down
    ],
)
def test_what_an_agent_that_starts_takes_for_ended(
    runtime_uid: str, pod: dict[str, Any] | None, ended: bool
) -> None:
    interface = PodInterface("web-1", "default", "web", "cid", "02:00:00:00:00:01", (), 1, runtime_uid)
    assert gone(interface, LocalPod("default", "web", **pod) if pod else None) is ended


@pytest.mark.usefixtures("virtual_time")
async def test_static_pod_without_a_mirror_pod_is_reported_after_a_minute() -> None:
    interfaces = InterfaceStore(
        PodInterface(name, "default", name, name, f"02:00:00:00:00:0{port}", (), port, pod_uid=uid)
        for port, (name, uid) in enumerate((("static", HASH), ("ordinary", UID)), 5)
    )
    uids = Informer("Pod", uid_unless_ended)
    findings = MissingMirrors(interfaces, uids).outage.findings
    await uids.list_started()
    await uids.list_finished()
    assert list(findings()) == []
    await asyncio.sleep(LASTING)
    [finding] = findings()
    assert finding.cause.endswith("restarts: default/static.")
    mirror = {"metadata": {"namespace": "default", "name": "static", "uid": UID}}
    await uids.events([WatchFrame("ADDED", json.dumps(mirror).encode())])
    assert list(findings()) == []

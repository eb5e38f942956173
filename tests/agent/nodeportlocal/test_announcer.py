"""Writes to pods that others write to as well, through a Kubernetes API."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest

from agent.features.nodeportlocal.annotation import KEY, Entry, write
from agent.features.nodeportlocal.announcer import Announcer
from agent.features.nodeportlocal.objects import read_pod
from client.endpoint import Endpoint, bearer
from client.informer import Informer
from client.reflector import Reflector
from client.resources import PODS
from client.rest import RestClient
from tests.lab.api.process import LabApi
from tests.support.waiting import eventually

pytestmark = pytest.mark.daemons

ENTRIES = (Entry(61000, "IPv4", 80, "192.0.2.1", "tcp"),)
PATH = PODS.path("web", "default")


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LabApi]:
    lab = LabApi(tmp_path_factory.mktemp("lab-api"), ["--no-scheduler"])
    lab.start()
    yield lab
    lab.stop()


class Counting(RestClient):
    writes = 0
    announcer: Announcer

    async def patch(self, *arguments: Any, **options: Any) -> bytes:
        self.writes += 1
        return await super().patch(*arguments, **options)


@pytest.fixture
async def kube(api: LabApi) -> AsyncIterator[Counting]:
    """Beside it an announcer runs, which wants ENTRIES for the pod web."""
    uid = create(api)
    async with Counting(Endpoint(api.url, tls=api.context(), headers=bearer(api.token))) as client:
        pods = Informer("Pod", read_pod)
        following = Reflector(client, PODS.path(), pods)
        announcer = client.announcer = Announcer(client, pods)
        announcer.want({uid: ENTRIES})
        tasks = [asyncio.create_task(part.run()) for part in (following, announcer)]
        yield client
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    delete(api)


def create(api: LabApi) -> str:
    spec = {"nodeName": "n1", "containers": [{"name": "c", "image": "i"}]}
    made = api.create(PODS.path(namespace="default"), {"metadata": {"name": "web"}, "spec": spec})
    return str(made["metadata"]["uid"])


def delete(api: LabApi) -> None:
    api.delete(PATH, {"gracePeriodSeconds": 0})


def annotations(api: LabApi) -> dict[str, str]:
    return dict(api.get(PATH).json["metadata"].get("annotations", {}))


async def test_others_annotations_stay_and_nothing_is_written_twice(api: LabApi, kube: Counting) -> None:
    await eventually(lambda: annotations(api), equals={KEY: write(ENTRIES)}, in_thread=True)
    for number in range(20):
        api.merge(PATH, {"metadata": {"annotations": {"others": str(number)}}})
    await eventually(lambda: annotations(api), equals={KEY: write(ENTRIES), "others": "19"}, in_thread=True)
    assert kube.writes == 1


@pytest.mark.parametrize("text", ["no list", "[]", write((*ENTRIES, *ENTRIES)), None])
async def test_who_contradicts_is_contradicted(api: LabApi, kube: Counting, text: str | None) -> None:
    await eventually(lambda: annotations(api), equals={KEY: write(ENTRIES)}, in_thread=True)
    api.merge(PATH, {"metadata": {"annotations": {KEY: text}}})
    await eventually(lambda: annotations(api), equals={KEY: write(ENTRIES)}, in_thread=True)


async def test_a_quarrel_slows_down(api: LabApi, kube: Counting) -> None:
    """Somebody changes it as soon as the agent has said it, for two seconds."""
    await eventually(lambda: annotations(api), equals={KEY: write(ENTRIES)}, in_thread=True)
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(2):
            while True:
                api.merge(PATH, {"metadata": {"annotations": {KEY: "mine"}}})
                await eventually(lambda: annotations(api), equals={KEY: write(ENTRIES)}, in_thread=True)
    assert kube.writes <= 5


async def test_the_next_pod_of_the_name_is_told_anew(api: LabApi, kube: Counting) -> None:
    await eventually(lambda: annotations(api), equals={KEY: write(ENTRIES)}, in_thread=True)
    delete(api)
    kube.announcer.want({create(api): ENTRIES})
    await eventually(lambda: annotations(api), equals={KEY: write(ENTRIES)}, in_thread=True)


async def test_a_write_never_meets_another_pod_of_the_name(api: LabApi) -> None:
    before = create(api)
    delete(api)
    create(api)
    metadata = {"uid": before, "annotations": {KEY: "for the one before"}}
    assert api.merge(f"{PATH}/status", {"metadata": metadata}).status in (409, 422)
    assert annotations(api) == {}
    delete(api)

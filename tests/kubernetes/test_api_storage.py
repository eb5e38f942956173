"""``antctl upgrade api-storage`` against a real kube-apiserver, checked in its etcd."""

from __future__ import annotations

import asyncio
import base64
import json
from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest
import pytest_asyncio

from antctl import main
from antctl.commands import apistorage
from client.endpoint import Endpoint
from client.resources import ANTREA, CUSTOM_RESOURCE_DEFINITIONS, Resource
from client.rest import RestClient
from tests.kubernetes.cluster import Cluster
from tests.support.waiting import API_ERRORS, eventually

pytestmark = pytest.mark.kubernetes

SAMPLES = Resource(ANTREA, "v1", "samples")
CRD = CUSTOM_RESOURCE_DEFINITIONS.path(SAMPLES.full_name)


def versions(storage: str) -> list[dict[str, Any]]:
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return [{"name": v, "served": True, "storage": v == storage, "schema": schema} for v in ("v1", "v2")]


async def stored(cluster: Cluster) -> dict[str, str]:
    """Return the version in which etcd holds each object."""
    prefix = f"/registry/{ANTREA}/samples".encode()
    async with RestClient(Endpoint(cluster.etcd_url)) as etcd:
        found = json.loads(
            await etcd.create("/v3/kv/range", {"key": prefix + b"/", "range_end": prefix + b"0"})
        )
    items = [json.loads(base64.b64decode(each["value"])) for each in found["kvs"]]
    assert all(item["spec"] == {"size": 2**60 + 1} for item in items)
    return {item["metadata"]["name"]: item["apiVersion"].split("/")[1] for item in items}


@pytest_asyncio.fixture
async def upgraded(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Cluster]:
    """The CRD's storage version is v2. The objects a and b are still stored as v1, and c as v2."""
    monkeypatch.setattr(apistorage, "PAGE", 2)
    names = {"kind": "Sample", "plural": "samples"}
    spec = {"group": ANTREA, "scope": "Namespaced", "names": names, "versions": versions("v1")}
    definition = {"metadata": {"name": SAMPLES.full_name}, "spec": spec}
    await cluster.kube.create(CUSTOM_RESOURCE_DEFINITIONS.path(), definition)
    await eventually(lambda: cluster.get(SAMPLES.path()), "the kind is served", ignoring=API_ERRORS)
    item = {"apiVersion": SAMPLES.api_version, "kind": "Sample", "spec": {"size": 2**60 + 1}}
    path = SAMPLES.path(namespace="default")
    await asyncio.gather(*(cluster.kube.create(path, item | {"metadata": {"name": name}}) for name in "abc"))
    await cluster.kube.patch(CRD, {"spec": {"versions": versions("v2")}})

    async def switched() -> bool:
        await cluster.kube.patch(f"{path}/c", {})
        return (await stored(cluster))["c"] == "v2"

    await eventually(switched, "kube-apiserver stores v2", ignoring=API_ERRORS)
    yield cluster
    cluster.kubectl("delete", "crd", SAMPLES.full_name)


async def upgrade(cluster: Cluster, *flags: str) -> int:
    words = ["antctl", "upgrade", "api-storage", *flags, "-k", str(cluster.kubeconfig)]
    return await asyncio.to_thread(main.run, words)


async def stored_versions(cluster: Cluster) -> list[str]:
    return list((await cluster.get(CRD))["status"]["storedVersions"])


async def test_objects_move_to_the_storage_version(
    upgraded: Cluster, capsys: pytest.CaptureFixture[str]
) -> None:
    assert await upgrade(upgraded, "--dry-run", "--crds", f"foo.{ANTREA},{SAMPLES.full_name}") == 0
    assert capsys.readouterr().err.splitlines() == [
        'Skip CRD "foo.crd.antrea.io" which is not created by Antrea.',
        'Upgrading 3 objects of CRD "samples.crd.antrea.io".',
        'Successfully upgraded 3 objects of CRD "samples.crd.antrea.io". (dry run)',
    ]
    assert await stored(upgraded) == {"a": "v1", "b": "v1", "c": "v2"}
    assert await stored_versions(upgraded) == ["v1", "v2"]

    assert await upgrade(upgraded) == 0
    printed = capsys.readouterr().err
    assert 'CRD "tiers.crd.antrea.io" since it only has one version.' in printed
    assert 'CRD "ippools.crd.antrea.io" since all stored objects are in the storage version.' in printed
    assert await stored(upgraded) == dict.fromkeys("abc", "v2")
    assert await stored_versions(upgraded) == ["v2"]


async def test_concurrent_changes_are_kept(
    upgraded: Cluster, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def interfere(text: str, report: Callable[[str], None] = apistorage._report) -> None:
        report(text)
        if text.startswith("Upgrading"):
            upgraded.kubectl("delete", "--raw", SAMPLES.path("b", "default"))
            upgraded.kubectl("label", f"{SAMPLES.full_name}/a", f"crd/{SAMPLES.full_name}", "changed=yes")

    monkeypatch.setattr(apistorage, "_report", interfere)
    assert await upgrade(upgraded) == 1
    printed = capsys.readouterr().err
    assert "Got conflict error when upgrading object default/a" in printed
    assert "Skip upgrading object default/b" in printed
    assert "unexpectedly changed during the upgrade" in printed
    assert (await upgraded.get(SAMPLES.path("a", "default")))["metadata"]["labels"] == {"changed": "yes"}
    assert await stored_versions(upgraded) == ["v1", "v2"]

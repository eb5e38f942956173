"""OpenAPI documents of what is registered: each kind, with operations and references that lead somewhere."""

from __future__ import annotations

import asyncio
import threading
from typing import Any

import pytest

from apiserver.openapi import spec
from tests.apiserver.cluster import make_cluster
from tests.apiserver.conftest import Serve


async def test_openapi_describes_what_is_registered(serve: Serve) -> None:
    server, _ = make_cluster()
    session = await serve(server)
    async with session.get("/openapi/v3") as response:
        index = (await response.json())["paths"]
    assert set(index) == {"api/v1", "apis/example.com/v1"}
    async with session.get(index["apis/example.com/v1"]["serverRelativeURL"]) as response:
        assert "immutable" in response.headers["Cache-Control"]
        document = await response.json()
    schema = document["components"]["schemas"]["com.example.v1.Widget"]
    assert schema["x-kubernetes-group-version-kind"] == [
        {"group": "example.com", "version": "v1", "kind": "Widget"}
    ]
    assert schema["properties"]["spec"]["properties"]["size"] == {"type": "integer"}
    patch = document["paths"]["/apis/example.com/v1/namespaces/{namespace}/widgets/{name}"]["patch"]
    assert "fieldValidation" in [parameter["name"] for parameter in patch["parameters"]]
    async with session.get(index["api/v1"]["serverRelativeURL"]) as response:
        core = await response.json()
        tag = response.headers["ETag"]
    async with session.get("/openapi/v3/api/v1", headers={"If-None-Match": tag}) as response:
        assert response.status == 304
    container = core["components"]["schemas"]["io.k8s.api.core.v1.Container"]
    assert container["properties"]["env"]["x-kubernetes-patch-merge-key"] == "name"
    async with session.get("/openapi/v2") as response:
        swagger = await response.json()
    assert swagger["swagger"] == "2.0"
    assert "/api/v1/namespaces/{namespace}/pods/{name}" in swagger["paths"]


async def test_operations_in_openapi_have_names_of_their_own(serve: Serve) -> None:
    """A document that has one twice is invalid; the cluster's is made of those of all its servers."""
    server, _ = make_cluster()
    session = await serve(server)
    async with session.get("/openapi/v2") as response:
        paths = (await response.json())["paths"]
    names = [
        operation["operationId"]
        for item in paths.values()
        for operation in item.values()
        if isinstance(operation, dict)
    ]
    assert len(names) == len(set(names))
    assert {
        "listExampleComV1NamespacedWidget",
        "listExampleComV1WidgetForAllNamespaces",
        "readCoreV1NamespacedPod",
    } <= set(names)


async def test_every_reference_in_openapi_leads_somewhere(serve: Serve) -> None:
    server, _ = make_cluster()
    session = await serve(server)
    for path, prefix in (("/openapi/v3/api/v1", "#/components/schemas/"), ("/openapi/v2", "#/definitions/")):
        async with session.get(path) as response:
            document = await response.json()
        names = document["components"]["schemas"] if "v3" in path else document["definitions"]
        stack: list[Any] = [document]
        while stack:
            value = stack.pop()
            if isinstance(value, dict):
                if "$ref" in value:
                    assert value["$ref"].startswith(prefix)
                    assert value["$ref"].removeprefix(prefix) in names
                stack += list(value.values())
            elif isinstance(value, list):
                stack += value


async def test_others_are_answered_while_a_document_is_made_and_an_outdated_one_is_not_kept(
    serve: Serve, monkeypatch: pytest.MonkeyPatch
) -> None:
    server, _ = make_cluster()
    session = await serve(server)
    begun, answered, paths_of = threading.Event(), threading.Event(), spec.paths_of

    def slowly(infos: Any) -> Any:
        begun.set()
        assert answered.wait(60)
        return paths_of(infos)

    async def kinds() -> Any:
        async with session.get("/openapi/v2") as response:
            return (await response.json())["definitions"]

    monkeypatch.setattr(spec, "paths_of", slowly)
    first = asyncio.create_task(kinds())
    await asyncio.to_thread(begun.wait, 60)
    async with session.get("/version") as response:
        assert response.status == 200
    server.unregister("example.com", "v1", "widgets")
    answered.set()
    assert "com.example.v1.Widget" in await first
    assert "com.example.v1.Widget" not in await kinds()

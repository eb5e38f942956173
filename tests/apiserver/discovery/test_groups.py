"""What a server says it has, compared with what Antrea v2.7's controller said of the same resources."""

from __future__ import annotations

import base64
import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from yarl import URL

from apis.controlplane import v1beta2
from apis.record import Media
from apiserver.endpoints import Endpoint
from apiserver.resources import ResourceInfo, Subresource
from apiserver.server import ApiServer
from tests.apiserver.cluster import make_cluster
from tests.apiserver.conftest import Serve

CASES: list[dict[str, Any]] = json.loads(
    (Path(__file__).parents[2] / "data" / "protocol" / "discovery.json").read_text()
)
DISCOVERY = [case for case in CASES if case["name"] != "version"]  # each program has its own version


def recorded_server() -> ApiServer:
    """Serves whatever the recorded discovery document lists."""
    server = ApiServer(title="Antrea", version={"major": "2", "minor": "7"})
    (document,) = [case["response"]["json"] for case in CASES if case["name"] == "aggregated v2"]
    groups = {item["metadata"]["name"]: item for item in document["items"]}
    for group in ("controlplane.antrea.io", "system.antrea.io", "stats.antrea.io"):
        for version in groups[group]["versions"]:
            for entry in version["resources"]:
                subresources = tuple(
                    Subresource(sub["subresource"], sub["responseKind"]["kind"], tuple(sub["verbs"]))
                    for sub in entry.get("subresources", ())
                )
                info = ResourceInfo(
                    group,
                    version["version"],
                    entry["resource"],
                    entry["responseKind"]["kind"],
                    singular=entry["singularResource"],
                    namespaced=entry["scope"] == "Namespaced",
                    verbs=tuple(entry["verbs"]),
                    media=frozenset({Media.JSON}),
                    subresources=subresources,
                    codec=v1beta2.Codec(),
                )
                server.register(Endpoint(info))
    return server


def normal(value: Any) -> Any:
    if isinstance(value, dict):
        return {k: normal(v) for k, v in value.items() if k not in ("serverAddress",)}
    return [normal(item) for item in value] if isinstance(value, list) else value


@pytest.mark.parametrize("case", DISCOVERY, ids=lambda case: case["name"])
async def test_discovery_matches_upstream_recording(serve: Serve, case: dict[str, Any]) -> None:
    session = await serve(recorded_server())
    request, expected = case["request"], case["response"]
    headers = dict(request["headers"])
    if "If-None-Match" in headers:
        accept = {"Accept": headers["Accept"]}
        async with session.get(URL(request["path"], encoded=True), headers=accept) as first:
            headers["If-None-Match"] = first.headers["ETag"]
    async with session.get(URL(request["path"], encoded=True), headers=headers) as response:
        body = await response.read()
        assert response.status == expected["status"]
        if response.status == 304:
            return
        assert response.headers["Content-Type"] == expected["headers"]["Content-Type"]
        assert response.headers["Cache-Control"] == expected["headers"]["Cache-Control"]
        if "json" in expected:
            document = json.loads(body)
            if "paths" in expected["json"]:
                ours, theirs = set(document["paths"]), set(expected["json"]["paths"])
                assert {path for path in theirs if path.startswith("/apis")} <= ours
            else:
                assert normal(document) == normal(expected["json"])
        elif response.content_type == "application/yaml":
            assert yaml.safe_load(body) == yaml.safe_load(expected["text"])
        elif expected.get("body"):
            theirs = base64.b64decode(expected["body"]["base64"])
            if "legacy group list" in case["name"]:
                return  # holds the address of the recording
            assert body == theirs


async def test_discovery_follows_registration(serve: Serve) -> None:
    server, _ = make_cluster()
    session = await serve(server)

    async def names() -> set[str]:
        accept = {"Accept": "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"}
        async with session.get("/apis", headers=accept) as response:
            document = await response.json(content_type=None)
        return {e["resource"] for i in document["items"] for v in i["versions"] for e in v["resources"]}

    assert await names() == {"widgets"}
    server.unregister("example.com", "v1", "widgets")
    assert await names() == set()
    async with session.get("/apis/example.com") as response:
        assert response.status == 404
    async with session.get("/api/v1") as response:
        resources = [entry["name"] for entry in (await response.json())["resources"]]
    assert resources == [
        "configmaps",
        "namespaces",
        "namespaces/status",
        "pods",
        "pods/status",
        "services",
        "services/status",
    ]


async def test_other_servers_groups_and_requests(serve: Serve) -> None:
    server, _ = make_cluster()
    item = {
        "metadata": {"name": "far.example"},
        "versions": [{"version": "v1", "resources": [], "freshness": "Current"}],
    }

    async def external() -> list[Any]:
        return [item]

    seen: list[str] = []

    async def fallback(ctx: Any) -> Any:
        seen.append(ctx.info.path)
        if ctx.info.path.startswith("/apis/far.example"):
            from aiohttp import web

            return web.json_response({"from": "afar"})
        return None

    server.discovery.external = external
    server.fallback = fallback
    session = await serve(server)
    async with session.get("/apis") as response:
        groups = [group["name"] for group in (await response.json())["groups"]]
    assert groups == ["example.com", "far.example"]
    for path, code in (
        ("/apis/far.example/v1/things", 200),
        ("/apis/far.example/v1", 200),
        ("/apis/no.example/v1/x", 404),
    ):
        async with session.get(path) as response:
            assert response.status == code, path
    assert "/apis/far.example/v1/things" in seen

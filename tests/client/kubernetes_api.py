"""A scripted stretch of the Kubernetes API over real HTTP: paged lists, watches that end as a test says."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, Protocol

from aiohttp import web

from apis.envelope import field, wrap
from client.endpoint import Endpoint
from client.rest import PROTOBUF, RestClient
from tests.apis.goprotobuf import body, message


def thing(name: str, version: int, namespace: str = "a") -> dict[str, Any]:
    return {"metadata": {"name": name, "namespace": namespace, "resourceVersion": str(version)}}


def nested(document: dict[str, Any], depth: int) -> bytes:
    """The object as text, with a field that nobody reads and that is so many levels deep."""
    deep = b'{"f:[\\"":' * depth + b"{}" + b"}" * depth
    return json.dumps(document, separators=(",", ":")).encode()[:-1] + b',"fieldsV1":' + deep + b"}"


class ScriptedApi:
    """``objects`` is the present state. ``watch_script`` has one entry for each watch to come: lines to send
    (bytes as they are, or events), then the watch ends; a float is slept; an int refuses it."""

    def __init__(self) -> None:
        self.objects: list[dict[str, Any]] = []
        self.version = 1
        self.watch_scripts: asyncio.Queue[list[Any] | int] = asyncio.Queue()
        self.requests: list[dict[str, str]] = []
        # A code; bytes that are sent instead of a list; a text: the connection ends within the answer;
        # a float: so many seconds of silence.
        self.list_failures: list[int | str | bytes | float] = []
        self.list_body_gate: asyncio.Event | None = None  # a JSON list waits for it after the headers
        self.protobuf = False  # lists and errors come so to whoever prefers it
        self.app = web.Application()
        self.app.router.add_get("/api/v1/things", self._things)
        self.app.router.add_route("*", "/echo", self._echo)

    async def _echo(self, request: web.Request) -> web.StreamResponse:
        body = await request.read()
        document = {
            "method": request.method,
            "query": dict(request.query),
            "headers": dict(request.headers),
            "body": body.decode(),
        }
        return web.json_response(document, status=int(request.query.get("status", 200)))

    async def _things(self, request: web.Request) -> web.StreamResponse:
        self.requests.append(dict(request.query))
        if "watch" in request.query:
            return await self._watch(request)
        protobuf = self.protobuf and request.headers["Accept"].startswith(PROTOBUF)
        if self.list_failures:
            code = self.list_failures.pop(0)
            if isinstance(code, float):
                await asyncio.sleep(code)
                return web.Response(status=500)
            if isinstance(code, bytes):
                return web.Response(body=code, content_type=PROTOBUF if protobuf else "application/json")
            if isinstance(code, str):
                response = web.StreamResponse()
                if protobuf:
                    response.content_type = PROTOBUF
                await response.prepare(request)
                await response.write(
                    body([b"an object"])[:-9] if protobuf else b'{"metadata":{},"items":[{"metadata":'
                )
                assert request.transport is not None
                request.transport.abort()
                return response
            if protobuf:
                status = wrap("v1", "Status", field(3, b"not now") + field(4, b"Timeout"))
                return web.Response(body=status, status=code, content_type=PROTOBUF)
            return web.json_response({"kind": "Status", "message": "not now", "code": code}, status=code)
        start, limit = int(request.query.get("continue", 0)), int(request.query.get("limit", 1000))
        page = self.objects[start : start + limit]
        more = str(start + limit) if start + limit < len(self.objects) else ""
        if protobuf:
            things = [message("v1", {"kind": "Pod", **each}) for each in page]
            return web.Response(body=body(things, str(self.version), more), content_type=PROTOBUF)
        metadata = {"resourceVersion": str(self.version), "continue": more}
        document = {"metadata": metadata, "items": page}
        if self.list_body_gate is None:
            return web.json_response(document)
        response = web.StreamResponse(headers={"Content-Type": "application/json"})
        await response.prepare(request)
        await self.list_body_gate.wait()
        await response.write_eof(json.dumps(document).encode())
        return response

    async def _watch(self, request: web.Request) -> web.StreamResponse:
        script = await self.watch_scripts.get()
        if isinstance(script, int):
            document = {"kind": "Status", "message": "refused", "code": script, "reason": "Expired"}
            return web.json_response(document, status=script)
        response = web.StreamResponse(headers={"Content-Type": "application/json"})
        await response.prepare(request)
        for step in script:
            if isinstance(step, float):
                await asyncio.sleep(step)
            elif isinstance(step, bytes):
                await response.write(step)
            else:
                kind, body = step
                await response.write(json.dumps({"type": kind, "object": body}).encode() + b"\n")
        await response.write_eof()
        return response


class Api(Protocol):
    app: web.Application


@asynccontextmanager
async def serving(api: Api, client_class: type[RestClient] = RestClient) -> AsyncIterator[RestClient]:
    runner = web.AppRunner(api.app, shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    async with client_class(Endpoint(f"http://127.0.0.1:{runner.addresses[0][1]}")) as client:
        yield client
    await runner.cleanup()

"""A Kubernetes API with a history, over real HTTP, that fails in the ways in which a real one does."""

from __future__ import annotations

import asyncio
import json
import random
from collections.abc import Iterable
from typing import Any

from aiohttp import web

from client.resources import CUSTOM_RESOURCE_DEFINITIONS, PODS, Resource
from client.rest import PROTOBUF
from tests.apis.goprotobuf import body, message
from tests.controller.objects import Object

Key = tuple[str, str]


class Cluster:
    """``trouble`` is the chance that an answer is refused, broken off or out of date."""

    def __init__(self, resources: Iterable[Resource], chance: random.Random) -> None:
        self.objects: dict[Resource, dict[Key, Object]] = {resource: {} for resource in resources}
        self.version = 1
        self.trouble = 0.0
        self.unserved: set[Resource] = set()  # answered with 404
        self.undefined: set[Resource] = set()  # their definitions are deleted, too
        self._chance = chance
        self._events: list[tuple[int, Resource, str, Object]] = []
        self._floor = 0  # no watch goes on from a version before it
        self._pages: list[tuple[int, list[Object]]] = []  # what lists have still to send
        self.app = web.Application()
        self.app.router.add_get(CUSTOM_RESOURCE_DEFINITIONS.path(), self._definitions)
        self._paths = {resource.path(): resource for resource in self.objects}
        for path in self._paths:
            self.app.router.add_get(path, self._answer)

    def put(self, resource: Resource, document: Object) -> None:
        """Creates the object, or changes the one of that name."""
        metadata = document["metadata"]
        key = (metadata.get("namespace", ""), metadata["name"])
        before = self.objects[resource].get(key)
        self.version += 1
        uid = before["metadata"]["uid"] if before else f"uid-{self.version}"
        stamps = {"uid": uid, "resourceVersion": str(self.version), "generation": self.version}
        now = self.objects[resource][key] = {**document, "metadata": {**metadata, **stamps}}
        self._events.append((self.version, resource, "MODIFIED" if before else "ADDED", now))

    def delete(self, resource: Resource, key: Key) -> None:
        if last := self.objects[resource].pop(key, None):
            self.version += 1
            last = {**last, "metadata": {**last["metadata"], "resourceVersion": str(self.version)}}
            self._events.append((self.version, resource, "DELETED", last))

    def compact(self) -> None:
        """What has not been sent by now is never sent."""
        self._floor = self.version

    def undefine(self, resource: Resource) -> None:
        for key in list(self.objects[resource]):
            self.delete(resource, key)
        self.compact()
        self.unserved.add(resource)
        self.undefined.add(resource)

    def define(self, resource: Resource) -> None:
        self.unserved.discard(resource)
        self.undefined.discard(resource)

    def _fails(self) -> bool:
        return self._chance.random() < self.trouble

    async def _definitions(self, request: web.Request) -> web.StreamResponse:
        if self._fails():
            return web.Response(status=self._chance.choice([404, 503]))
        names = [each.full_name for each in self.objects if each not in self.undefined]
        found = [name for name in names if request.query["fieldSelector"] == f"metadata.name={name}"]
        items = [{"metadata": {"name": name}} for name in found]
        return web.json_response({"metadata": {"resourceVersion": str(self.version)}, "items": items})

    async def _answer(self, request: web.Request) -> web.StreamResponse:
        resource = self._paths[request.path]
        if resource in self.unserved:
            return web.Response(status=404)
        if self._fails():
            return web.Response(status=self._chance.choice([404, 410, 429, 500, 504]))
        return await (self._watch if "watch" in request.query else self._list)(request, resource)

    async def _list(self, request: web.Request, resource: Resource) -> web.StreamResponse:
        if "continue" in request.query:
            version, items = self._pages[int(request.query["continue"])]
            if version < self._floor:
                return web.Response(status=410)
        elif "resourceVersion" in request.query and self._fails():
            version = self._chance.randint(int(request.query["resourceVersion"]), self.version)
            items = self._at(resource, version)
        else:
            version, items = self.version, list(self.objects[resource].values())
        more = ""
        if "limit" in request.query and len(items) > 2:
            more = str(len(self._pages))
            self._pages.append((version, items[2:]))
            items = items[:2]
        response = web.StreamResponse()
        if resource == PODS and request.headers["Accept"].startswith(PROTOBUF):
            response.content_type = PROTOBUF
            text = body([message("v1", item) for item in items], str(version), more)
        else:
            text = _json({"metadata": {"resourceVersion": str(version), "continue": more}, "items": items})
        await response.prepare(request)
        await self._send(request, response, text)
        return response

    def _at(self, resource: Resource, version: int) -> list[Object]:
        last = {
            document["metadata"]["uid"]: (kind, document)
            for at, of, kind, document in self._events
            if of == resource and at <= version
        }
        return [document for kind, document in last.values() if kind != "DELETED"]

    async def _watch(self, request: web.Request, resource: Resource) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        sent = int(request.query["resourceVersion"])
        while resource not in self.unserved and request.transport is not None:
            if sent < self._floor:
                await self._send(request, response, _line("ERROR", {"code": 410}))
                break
            if sent < self.version:
                lines = [_line(*event) for at, of, *event in self._events if of == resource and at > sent]
                sent = self.version
                lines.append(_line("BOOKMARK", {"metadata": {"resourceVersion": str(sent)}}))
                if not await self._send(request, response, b"".join(lines)):
                    break
            await asyncio.sleep(0.002)
        return response

    async def _send(self, request: web.Request, response: web.StreamResponse, text: bytes) -> bool:
        """Whether all of it has left."""
        cut = self._chance.randrange(len(text))
        try:
            await response.write(text[:cut])
            await asyncio.sleep(0.001)
            if self._fails() and request.transport is not None:
                request.transport.abort()
                return False
            await response.write(text[cut:])
        except ConnectionError:
            return False
        return True


def _json(document: Any) -> bytes:
    return json.dumps(document, separators=(",", ":")).encode()


def _line(kind: Any, document: Any) -> bytes:
    return _json({"type": kind, "object": document}) + b"\n"

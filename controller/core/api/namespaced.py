"""Serve a namespaced kind that is stored as cluster-scoped objects named ``local.NAMESPACE.NAME``."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import ClassVar, Final, Generic, TypeVar

import msgspec
from aiohttp import web

from apis.antrea.packetcaptures import PacketCapture
from apis.antrea.traceflows import NAMESPACE_LABEL, Traceflow, local_prefix
from apis.validation.formats import dns_label, dns_subdomain
from apiserver import errors
from apiserver.documents.operation import generate_name
from apiserver.endpoints import FunctionEndpoint, Functions
from apiserver.parsing.deleteoptions import read_delete_options
from apiserver.request import Context
from apiserver.resources import Object, ResourceInfo
from apiserver.responses import render
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from controller.core.informers.tables import Table

MAX_NAME: Final = 180  # leaves room for the prefix in the stored name's 253 characters
WATCH_TIMEOUT: Final = 10.0  # seconds to wait for the watch to deliver a write

Stored = TypeVar("Stored", bound=Traceflow | PacketCapture)


class NamespacedView(FunctionEndpoint, ABC, Generic[Stored]):
    """Handles create, get, list and delete. ``limit`` is how many objects one Namespace may have."""

    limit_setting: ClassVar[str]  # the configuration key of the limit

    def __init__(
        self, info: ResourceInfo, kube: RestClient, table: Table[Stored], shape: type[Stored], limit: int
    ) -> None:
        super().__init__(info, Functions(get=self._get, list=self._list, create=self._create))
        self._kube = kube
        self._table = table
        self._decode = msgspec.json.Decoder(shape).decode
        self._limit = limit
        self._creating: list[tuple[str, str]] = []  # Namespace and stored name; they count toward the limit

    @abstractmethod
    def restrict(self, spec: Object, namespace: str) -> Object:
        """Return the spec to store. Raises StatusError if the Namespace may not request it."""

    @abstractmethod
    def visible_status(self, stored: Stored) -> object:
        """Return the part of the status that the Namespace's users may see."""

    async def _get(self, ctx: Context, namespace: str, name: str) -> Object:
        return self._view(await self.find(namespace, name))

    async def _list(self, ctx: Context, namespace: str) -> Iterable[Object]:
        return map(self._view, sorted(self._stored(namespace), key=lambda found: found.metadata.name))

    async def _create(self, ctx: Context, namespace: str, body: Object) -> Object:
        name = _name(body, namespace)
        stored = local_prefix(namespace) + name
        document = {
            "apiVersion": self._table.resource.api_version,
            "kind": self._table.kind,
            "metadata": {"name": stored, "labels": {NAMESPACE_LABEL: namespace}},
            "spec": self.restrict(body.get("spec") or {}, namespace),
        }
        query = {"fieldValidation": "Strict"} | ({"dryRun": "All"} if ctx.dry_run else {})
        with self._reserve(namespace, name), self._translate_errors(name):
            found = self._decode(await self._kube.create(self._table.resource.path(), document, query))
            if not ctx.dry_run:
                await self._wait_for_watch(found, present=True)
        return self._view(found)

    async def delete(self, ctx: Context) -> web.StreamResponse:
        options = await read_delete_options(ctx)
        found = await self.find(ctx.info.namespace, ctx.info.name)
        # Other options would add finalizers to the stored object.
        body = {key: options[key] for key in ("dryRun", "preconditions") if key in options}
        with self._translate_errors(ctx.info.name):
            await self._kube.delete(self._table.resource.path(found.metadata.name), body or None)
        if not body.get("dryRun"):
            await self._wait_for_watch(found, present=False)
        return render.plain_object(ctx, self.info, self._view(found), 200)

    def _stored(self, namespace: str) -> list[Stored]:
        """Return the stored objects of a Namespace, or of all Namespaces."""
        return [each for each in self._table.objects.values() if each.owner and namespace in ("", each.owner)]

    async def find(self, namespace: str, name: str) -> Stored:
        stored = local_prefix(namespace) + name
        found = self._table.objects.get(("", stored))
        if found is None and not dns_subdomain(stored):  # another replica may just have created it
            with self._translate_errors(name):
                found = self._decode(await self._kube.get(self._table.resource.path(stored)))
        if found is None or found.owner != namespace:
            raise errors.not_found(self.info, name)
        return found

    @contextmanager
    def _reserve(self, namespace: str, name: str) -> Iterator[None]:
        names = {found.metadata.name for found in self._stored(namespace)}
        names.update(stored for owner, stored in self._creating if owner == namespace)
        if len(names) >= self._limit:
            raise errors.forbidden(
                self.info.plural,
                self.info.group,
                name,
                f"Namespace {namespace} has reached its limit of {self._limit} {self.info.kind}s: "
                f"delete some, or ask the administrator to raise {self.limit_setting}",
            )
        entry = namespace, local_prefix(namespace) + name
        self._creating.append(entry)
        try:
            yield
        finally:
            self._creating.remove(entry)

    async def _wait_for_watch(self, found: Stored, *, present: bool) -> None:
        """Wait until the cache reflects a write, so that the next request sees and counts it."""
        changed = asyncio.Event()
        with self._table.subscribed(lambda *_: changed.set()), suppress(TimeoutError):
            async with asyncio.timeout(WATCH_TIMEOUT):
                while (("", found.metadata.name) in self._table.heard) != present:
                    await changed.wait()
                    changed.clear()

    def _view(self, found: Stored) -> Object:
        return {
            "kind": self.info.kind,
            "apiVersion": self.info.api_version,
            "metadata": {
                "name": found.metadata.name.removeprefix(local_prefix(found.owner)),
                "namespace": found.owner,
                "uid": found.metadata.uid,
                "resourceVersion": found.metadata.resource_version,
                "creationTimestamp": found.metadata.creation_timestamp,
            },
            "spec": msgspec.to_builtins(found.spec),
            "status": msgspec.json.decode(msgspec.json.encode(self.visible_status(found))),
        }

    @contextmanager
    def _translate_errors(self, name: str) -> Iterator[None]:
        """Turn errors about the stored object into responses about the namespaced one."""
        try:
            yield
        except ApiError as error:
            if error.status == 404:
                raise errors.not_found(self.info, name) from error
            if error.reason == "AlreadyExists":
                raise errors.already_exists(self.info, name) from error
            if error.status == 409:
                raise errors.modified_conflict(self.info, name) from error
            if error.status in (400, 422):
                raise errors.bad_request(error.message) from error
            raise errors.unavailable(
                f"antrea-controller cannot access the {self._table.kind}: {error.message}"
            ) from error
        except ConnectionFailed as error:
            raise errors.unavailable(
                "antrea-controller cannot reach the Kubernetes API; try again"
            ) from error


class _Metadata(msgspec.Struct, rename="camel"):
    name: str = ""
    generate_name: str = ""
    namespace: str = ""


def _name(body: Object, namespace: str) -> str:
    """Return the name of a new object. Raises BadRequest."""
    try:
        metadata = msgspec.convert(body.get("metadata") or {}, _Metadata)
    except msgspec.ValidationError as error:
        raise errors.bad_request(f"metadata: {error}") from error
    if dns_label(namespace) or metadata.namespace not in ("", namespace):
        raise errors.bad_request("metadata.namespace must be the Namespace of the request")
    name = metadata.name or (metadata.generate_name and generate_name(metadata.generate_name))
    if len(name) > MAX_NAME or dns_subdomain(name):
        raise errors.bad_request(f"metadata.name must be a DNS subdomain of at most {MAX_NAME} characters")
    return name

"""Watch caches, and writes that send only what differs from the cache.

Writes carry the cached resourceVersion. If the cache is behind, they raise `Retry`. A reconciler must also
queue its key on each event of the objects that it writes; that repairs manual changes too.
"""

from __future__ import annotations

import sys
from collections.abc import Awaitable, Callable, Hashable
from typing import Any, TypeVar

import msgspec

from client.errors import ApiError, ConnectionFailed
from client.informer import Informer
from client.resources import Resource
from client.rest import RestClient
from runtime.backoff import Backoff
from runtime.workqueue import ReconcileLoop, Retry, WorkQueue

Document = dict[str, Any]
K = TypeVar("K", bound=Hashable)

API_ERRORS = (ApiError, ConnectionFailed)
decode = msgspec.json.Decoder(Document).decode


def work_queue(name: str, reconcile: Callable[[K], Awaitable[None]], workers: int = 4) -> WorkQueue[K]:
    return WorkQueue(
        reconcile, name=name, expected=API_ERRORS, workers=workers, patience=lambda: Backoff(0.2, 15)
    )


def reconcile_loop(name: str, reconcile: Callable[[], Awaitable[float | None]]) -> ReconcileLoop:
    return ReconcileLoop(name, reconcile, expected=API_ERRORS, backoff=Backoff(0.2, 5), cooldown=0.02)


def annotations_of(document: Document | None) -> dict[str, str]:
    return (document["metadata"].get("annotations") or {}) if document else {}


def labels_of(document: Document | None) -> dict[str, str]:
    return (document["metadata"].get("labels") or {}) if document else {}


class Snapshot(msgspec.Struct, frozen=True, gc=False):
    """An object, kept as JSON because that takes a fifth of the memory."""

    name: str
    namespace: str
    deleting: bool
    kind: str  # spec.kind of a ResourceExport or ResourceImport
    cluster_id: str  # spec.clusterID
    json: bytes

    def document(self) -> Document:
        """Decode a copy that the caller may change."""
        return decode(self.json)


def _snapshot(raw: bytes | msgspec.Raw) -> Snapshot:
    document = decode(raw)
    metadata, spec = document["metadata"], document.get("spec") or {}
    metadata.pop("managedFields", None)
    return Snapshot(
        metadata["name"],
        sys.intern(metadata.get("namespace", "")),
        bool(metadata.get("deletionTimestamp")),
        sys.intern(str(spec.get("kind", ""))),
        sys.intern(str(spec.get("clusterID", ""))),
        msgspec.json.encode(document),
    )


class Store(Informer[Snapshot]):
    """The objects of one resource. ``namespace`` is the one watched, and the default for all methods."""

    def __init__(self, client: RestClient, resource: Resource, kind: str, namespace: str = "") -> None:
        super().__init__(kind, _snapshot)
        self._client = client
        self._resource = resource
        self._namespace = namespace
        self._type = {"apiVersion": resource.api_version, "kind": kind}

    def get(self, name: str, namespace: str = "") -> Snapshot | None:
        namespace = namespace or self._namespace
        return self.objects.get(f"{namespace}/{name}" if namespace else name)

    def document(self, name: str, namespace: str = "") -> Document | None:
        found = self.get(name, namespace)
        return found.document() if found else None

    def on_event(self, listener: Callable[[Snapshot], None]) -> None:
        """Call ``listener`` with the old state and with the new state of each changed object."""

        def notify(_: str, old: Snapshot | None, new: Snapshot | None) -> None:
            for each in filter(None, (old, new)):
                listener(each)

        self.on_object(notify)

    async def apply(self, desired: Document) -> Document:
        """Create or update an object, and return it. ``desired`` needs no apiVersion or kind.

        Its top-level fields replace the stored ones. Its finalizers are added. Its labels and annotations are
        merged into the stored ones; None removes one.
        """
        metadata = desired["metadata"]
        namespace = metadata.get("namespace", self._namespace)
        current = self.document(metadata["name"], namespace)
        if current is None:
            body = {**desired, "metadata": _merge_metadata({}, metadata)}
            return await self._write("POST", self._resource.path(namespace=namespace), body)
        body = {**current, **desired, "metadata": _merge_metadata(current["metadata"], metadata)}
        if all((value or None) == (current.get(key) or None) for key, value in body.items()):
            return current
        return await self._write("PUT", self._path(current), body)

    async def set_status(self, current: Document, status: Document) -> None:
        if status != (current.get("status") or {}):
            await self._write("PUT", self._path(current, "status"), {**current, "status": status})

    async def remove_finalizers(self, found: Snapshot, *finalizers: str) -> None:
        current = found.document()
        before = current["metadata"].get("finalizers") or []
        current["metadata"]["finalizers"] = [each for each in before if each not in finalizers]
        if current["metadata"]["finalizers"] != before:
            await self._write("PUT", self._path(current), current)

    async def delete(self, name: str, namespace: str = "") -> None:
        """Delete the cached object, if there is one, but never a newer object of the same name."""
        if (found := self.get(name, namespace)) and not found.deleting:
            current = found.document()
            await delete_if_present(self._client, self._path(current), current["metadata"]["uid"])

    def _path(self, document: Document, subresource: str = "") -> str:
        metadata = document["metadata"]
        return self._resource.path(metadata["name"], metadata.get("namespace", ""), subresource)

    async def _write(self, method: str, path: str, body: Document) -> Document:
        try:
            return decode((await self._client.request(method, path, body=self._type | body)).body)
        except ApiError as error:
            if error.status == 409 or (error.status == 404 and method == "PUT"):
                raise Retry from error
            raise


async def delete_if_present(client: RestClient, path: str, uid: str = "") -> None:
    try:
        await client.delete(path, {"preconditions": {"uid": uid}} if uid else None)
    except ApiError as error:
        if error.status not in (404, 409):
            raise


def _merge_metadata(current: Document, desired: Document) -> Document:
    merged = current | desired
    for field in ("labels", "annotations"):
        entries = (current.get(field) or {}) | desired.get(field, {})
        merged[field] = {key: value for key, value in entries.items() if value is not None}
    merged["finalizers"] = list(
        dict.fromkeys([*current.get("finalizers", ()), *desired.get("finalizers", ())])
    )
    return {key: value for key, value in merged.items() if value or value == current.get(key)}

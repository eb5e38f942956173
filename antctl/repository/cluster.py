"""List objects and validate manifests through the Kubernetes API, without changing anything."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from antctl.api.controller import GATES_PATH
from antctl.api.session import Session, refusal
from antctl.errors import CommandError
from antctl.output import decode
from antctl.repository import merge
from antctl.repository.deployers import deciding
from antctl.repository.kinds import KINDS, Kind
from antctl.repository.manifests import Entry
from antctl.repository.unknowns import InputError, essence
from client.resources import Resource
from runtime.features import FeatureGates
from runtime.manifestfiles import Document

PAGE: Final = 5000  # objects per list request
_METADATA_ONLY: Final = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json"
# Admission and authorization both answer with status 403. Only the message differs.
_ADMISSION_MESSAGES: Final = (b"admission webhook", b"ValidatingAdmissionPolicy", b"exceeded quota")


class Forbidden(CommandError):
    """The user may not make a request."""


def disabled_gates(session: Session, notes: list[str]) -> frozenset[str]:
    answer = session.request(GATES_PATH)
    if answer.status < 400:
        return frozenset(
            str(gate["name"])
            for gate in decode(answer.body)
            if gate["component"] == "controller" and gate["status"] != "Enabled"
        )
    notes.append("the controller does not say which feature gates are on: the defaults are taken")
    defaults = FeatureGates("C")
    return frozenset(kind.gate for kind in KINDS if kind.gate and not defaults.enabled(kind.gate))


def list_objects(session: Session, kind: Kind, notes: list[str], namespace: str = "") -> Iterator[Any]:
    """Yield the objects of a Namespace, or of the whole cluster. Raises CommandError."""
    path, token = kind.resource.path(namespace=namespace), ""
    while True:
        answer = session.request(path, {"limit": str(PAGE)} | ({"continue": token} if token else {}))
        if answer.status == 404 and kind.gate:
            return  # Antrea, or this kind, is not installed
        if answer.status >= 400:
            error = Forbidden if answer.status == 403 else CommandError
            raise error(f"{kind.resource.full_name} cannot be listed: {refusal(path, answer)}")
        metadata, items, malformed = kind.codec.page(answer.body)
        notes += map(str, malformed)
        yield from items
        token = metadata.continue_
        if not token:
            return


def list_documents(
    session: Session, resource: Resource, namespace: str, *, whole: bool
) -> Iterator[Document]:
    """Yield a Namespace's objects undecoded; unless ``whole``, only their metadata. Raises CommandError."""
    path, query = resource.path(namespace=namespace), {"limit": str(PAGE)}
    while True:
        answer = session.request(path, query, accept="application/json" if whole else _METADATA_ONLY)
        if answer.status == 404:
            return
        if answer.status >= 400:
            error = Forbidden if answer.status == 403 else CommandError
            raise error(f"{resource.full_name} cannot be listed: {refusal(path, answer)}")
        page = decode(answer.body)
        yield from page.get("items") or ()
        query["continue"] = page.get("metadata", {}).get("continue", "")
        if not query["continue"]:
            return


def stored_object(session: Session, entry: Entry) -> Document | None:
    """Return the object that a manifest would update, using ``list`` or ``get``. Raises CommandError."""
    resource, namespace, name = entry.identity
    path = resource.path(namespace=namespace)
    answer = session.request(path, {"fieldSelector": f"metadata.name={name}"})
    if answer.status == 403:
        answer = session.request(resource.path(name, namespace))
    if answer.status == 404:
        return None
    if answer.status >= 400:
        raise CommandError(
            f"{entry} cannot be compared with the stored object: {refusal(path, answer)}; "
            "ask for the right to read it, or leave it out"
        )
    found = decode(answer.body)
    header = {"apiVersion": resource.api_version, "kind": entry.document["kind"]}
    return next((header | each for each in found.get("items", [found]) or ()), None)


def is_applied(session: Session, manifest: Document, namespace: str, *, replacing: bool) -> bool:
    """Return whether the cluster has a manifest's object, and applying it would keep its `essence`."""
    group, _, version = str(manifest["apiVersion"]).rpartition("/")
    metadata = manifest.get("metadata") or {}
    served = session.request(f"/apis/{group}/{version}" if group else f"/api/{version}")
    for each in decode(served.body).get("resources") or () if served.status == 200 else ():
        if each["kind"] == manifest["kind"] and "/" not in each["name"] and metadata.get("name"):
            home = str(metadata.get("namespace") or namespace) if each["namespaced"] else ""
            answer = session.request(Resource(group, version, each["name"]).path(str(metadata["name"]), home))
            if answer.status != 200:
                return False
            stored = decode(answer.body)
            forms = stored, deciding(stored)  # a manifest of Flux or Argo CD has been reduced to the latter
            return any(_stays(manifest, each, merge.last_applied(stored), replacing) for each in forms)
    return False


def _stays(manifest: Document, stored: Document, previous: Document, replacing: bool) -> bool:
    written = manifest if replacing else merge.merged(previous, manifest, stored)
    return essence(merge.with_defaults(written)) == essence(merge.with_defaults(stored))


def check_admission(session: Session, entry: Entry, document: Document, stored: Document | None) -> None:
    """Write an object as a dry run. Raises CommandError if it is rejected, unless by authorization."""
    resource, namespace, name = entry.identity
    metadata = {key: value for key, value in document["metadata"].items() if key != "uid"}
    metadata["resourceVersion"] = stored["metadata"]["resourceVersion"] if stored else ""
    path = resource.path(name if stored else "", namespace)
    query = {"dryRun": "All", "fieldValidation": "Strict"}
    answer = session.request(
        path, query, method="PUT" if stored else "POST", body={**document, "metadata": metadata}
    )
    if answer.status in (400, 422):
        raise InputError(f"{entry} would be rejected: {refusal(path, answer)}; correct it")
    if answer.status == 403 and any(text in answer.body for text in _ADMISSION_MESSAGES):
        raise InputError(f"{entry} would be rejected: {refusal(path, answer)}")

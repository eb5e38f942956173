"""A change as it was previewed. Exactly that is written, or nothing."""

from __future__ import annotations

from typing import Any, NamedTuple

from antctl.errors import CommandError
from antctl.whatif import printing
from antctl.whatif.change import changed
from antctl.whatif.kinds import BY_NAME, TIERS, Kind
from antctl.whatif.state import Document, Key, State
from apis.kubernetes.enforcement import ANNOTATION
from client.rest import RestClient
from computation.reachability import comparing
from runtime import manifestfiles
from runtime.userfiles import UserFileError

SOURCE = "the editor"
LONGEST = 500_000  # characters
SHOWN = 200  # differences


class Write(NamedTuple):
    """``document`` is None where the object is deleted; ``basis`` is the object that the preview saw."""

    kind: Kind
    namespace: str
    name: str
    document: Document | None
    basis: Any

    @property
    def verb(self) -> str:
        return "Delete" if self.document is None else "Create" if self.basis is None else "Update"

    def __str__(self) -> str:
        return f"{self.kind.name} {'/'.join(filter(None, (self.namespace, self.name)))}"


class Plan(NamedTuple):
    writes: list[Write]
    differences: list[tuple[comparing.Difference, str]]  # the first ones, each with its reason
    connections: dict[str, int]  # of all, by the kind of change
    notes: list[str]


def applying(now: State, text: str, namespace: str) -> Plan:
    """``namespace`` is for objects that name none. Raises CommandError."""
    if len(text) > LONGEST:
        raise CommandError(f"The editor takes {LONGEST:,} characters: use `antctl what-if -f` for more.")
    try:
        writes = [_write(now, each, namespace) for each in manifestfiles.parse(text, SOURCE, strict=True)]
    except UserFileError as error:
        raise CommandError(str(error)) from None
    if not writes:
        raise CommandError("The editor has no object in it: paste a policy.")
    if len({each[:3] for each in writes}) < len(writes):
        raise CommandError("The editor has one object twice: remove or rename one.")
    documents = [(SOURCE, each.document) for each in writes if each.document]
    return _plan(writes, now, changed(now, (), (), (), offline=False, documents=documents))


def deleting(now: State, key: Key, reference: str) -> Plan:
    """Raises CommandError."""
    then = changed(now, (), [reference], (), offline=False)
    return _plan([Write(*key, None, now.objects[key])], now, then)


def _write(now: State, document: Document, namespace: str) -> Write:
    kind = BY_NAME.get((str(document["apiVersion"]).rpartition("/")[0], str(document["kind"])))
    if kind is None or not (kind.strict or kind is TIERS):
        raise CommandError(
            f"{document['kind']} of {document['apiVersion']} is no policy, group or tier: use kubectl for it."
        )
    meta = document.get("metadata")
    if not isinstance(meta, dict) or not isinstance(meta.get("name"), str):
        raise CommandError(f"A {kind.name} has no metadata.name: give it one.")
    key = kind, str(meta.get("namespace") or namespace) if kind.namespaced else "", meta["name"]
    metadata = {field: meta[field] for field in ("name", "labels", "annotations") if meta.get(field)}
    if kind.namespaced:
        metadata["namespace"] = key[1]
    return Write(*key, {**document, "metadata": metadata}, now.objects.get(key))


def _plan(writes: list[Write], now: State, then: State) -> Plan:
    before, after = comparing.State(now.graph()), comparing.State(then.graph())
    found = comparing.compare(before, after, now.ports())
    connections: dict[str, int] = {}
    for each in found:
        connections[each.change] = connections.get(each.change, 0) + each.connections
    notes = [note.removesuffix(": see --enforce") for note in then.notes if note not in now.notes]
    if len(found) > SHOWN:
        notes.append(f"These are {SHOWN} of {len(found):,} differences: `antctl what-if` prints all.")
    return Plan(
        writes, [(each, printing.reason(each, before, after)) for each in found[:SHOWN]], connections, notes
    )


def version(value: Any) -> object:
    """What changes when somebody edits an object, and not when its status does."""
    meta = value.metadata
    return meta.uid, meta.generation, getattr(meta, "staged", False)


async def carry_out(rest: RestClient, write: Write, *, dry: bool = False) -> None:
    """Raises ApiError, ConnectionFailed, and CommandError where the object is no longer the previewed one."""
    query = {"fieldValidation": "Strict"} | ({"dryRun": "All"} if dry else {})
    if write.basis is None:
        await rest.create(write.kind.resource.path(namespace=write.namespace), write.document, query)
        return
    path = write.kind.resource.path(write.name, write.namespace)
    stored = await rest.request("GET", path)
    if version(write.kind.codec.object(stored.body)) != version(write.basis):
        raise CommandError("Somebody has changed it since the preview: preview again.")
    meta = stored.json()["metadata"]
    if write.document is None:
        options = {
            "preconditions": {"resourceVersion": meta["resourceVersion"]},
            "dryRun": ["All"] if dry else [],
        }
        await rest.delete(path, options)
        return
    meta.get("annotations", {}).pop(ANNOTATION, None)
    for field in ("labels", "annotations"):
        meta[field] = meta.get(field, {}) | write.document["metadata"].get(field, {})
    await rest.update(path, {**write.document, "metadata": meta}, query)

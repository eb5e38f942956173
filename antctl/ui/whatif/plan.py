"""Plan and perform the API writes for a previewed change, so that only what was previewed is applied."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from antctl.api.session import Session
from antctl.errors import CommandError
from antctl.repository.kinds import BY_NAME, TIERS, Kind
from antctl.repository.state import Document, Key, State
from antctl.whatif import local, preview, usage
from antctl.whatif.change import changed
from apis.kubernetes.enforcement import ANNOTATION
from client.rest import RestClient
from computation.reachability import comparing
from computation.whatif.findings import NOTE, UNCERTAIN, Finding
from computation.whatif.report import Change, Report
from runtime import manifestfiles
from runtime.userfiles import UserFileError

SOURCE = "the editor"
LONGEST = 500_000  # characters
SHOWN = 200  # differences

Compare = Callable[[State, State], Report]


class Write(NamedTuple):
    """One planned write. ``document`` is None for a deletion; ``basis`` is the object that was previewed."""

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
    changes: Sequence[Change] = ()  # the same as ``differences``, with their port ranges
    conclusive: bool = True  # False if the change may affect more than is listed


def applying(now: State, text: str, namespace: str, compare: Compare = preview.compare) -> Plan:
    """Plan applying manifests, with ``namespace`` as their default. Raises CommandError."""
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
    return _plan(writes, now, changed(now, (), (), (), offline=False, documents=documents), compare)


def deleting(now: State, key: Key, reference: str, compare: Compare = preview.compare) -> Plan:
    """Plan deleting an object. Raises CommandError."""
    then = changed(now, (), [reference], (), offline=False)
    return _plan([Write(*key, None, now.objects[key])], now, then, compare)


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


def compare_for_team(session: Session, blind_spots: str, now: State, then: State) -> Report:
    """Compare two states for a user without cluster-wide access.

    Uses a LocalChangeReview if possible. Otherwise it compares only what the user can read, and adds a
    warning.
    """
    namespaces = {key[1] for key in (*then.sources, *now.objects.keys() - then.objects.keys())}
    if len(namespaces) == 1 and "" not in namespaces:
        with suppress(local.Unavailable):
            return local.review(session, namespaces.pop(), now, then)
    found = preview.compare(now, then)
    found.findings.append(Finding(UNCERTAIN, "", "", f"Partial view. {blind_spots}"))
    return found


def compare_with_usage(session: Session, compare: Compare, now: State, then: State) -> Report:
    """Compare two states, and mark the closing connections that are in use."""
    found = compare(now, then)
    usage.mark(session, found, now, then)
    return found


def _plan(writes: list[Write], now: State, then: State, compare: Compare) -> Plan:
    found = compare(now, then)
    connections: dict[str, int] = {}
    for each in [each for each in found.changes if not each.scope] or found.changes:
        connections[each.change] = connections.get(each.change, 0) + each.connections
    notes = [note.removesuffix(": see --enforce") for note in then.notes if note not in now.notes]
    notes += [each.message for each in found.findings]
    if len(found.changes) > SHOWN:
        notes.append(f"These are {SHOWN} of {len(found.changes):,} differences: `antctl what-if` prints all.")
    shown = sorted(found.changes, key=lambda each: each.in_use is None)[:SHOWN]
    conclusive = all(each.type == NOTE for each in found.findings)
    return Plan(
        writes, [(each.difference(), each.reason) for each in shown], connections, notes, shown, conclusive
    )


def version(value: Any) -> object:
    """Return a value that changes when the object is edited, but not when its status changes."""
    meta = value.metadata
    return meta.uid, meta.generation, getattr(meta, "staged", False)


async def carry_out(rest: RestClient, write: Write, *, dry: bool = False) -> None:
    """Send one write. Raises ApiError, ConnectionFailed, or CommandError if the object changed meanwhile."""
    query = {"fieldValidation": "Strict"} | ({"dryRun": "All"} if dry else {})
    if write.basis is None:
        await rest.create(write.kind.resource.path(namespace=write.namespace), write.document, query)
        return
    path = write.kind.resource.path(write.name, write.namespace)
    stored = await rest.request("GET", path)
    if version(write.kind.codec.object(stored.body)) != version(write.basis):
        raise CommandError("It has changed since the preview: preview again.")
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

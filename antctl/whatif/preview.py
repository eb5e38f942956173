"""Run what-if: read the present state, apply the change, and compare here or in the controller."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from antctl.api.session import Session
from antctl.errors import CommandError
from antctl.repository import cluster, manifests, reader, state
from antctl.repository.manifests import Entry
from antctl.repository.state import State, default_namespace
from antctl.whatif import local, usage
from antctl.whatif.apply import check_namespaces, prune
from antctl.whatif.change import changed
from computation.reachability.dimensions import TRANSPORT
from computation.reachability.sets import TooComplex
from computation.reachability.snapshot import key_of
from computation.whatif.changes import UNDECLARED_PORTS
from computation.whatif.findings import NOTE, OUT_OF_SCOPE, UNCERTAIN, Finding, title
from computation.whatif.report import Report, report
from computation.whatif.validation import NAMESPACE


class Request(NamedTuple):
    """The options of the command."""

    files: Sequence[str]
    deleted: Sequence[str]
    labels: Sequence[tuple[str, str]]
    enforced: Sequence[str]
    origin: Sequence[str]
    namespace: str
    replacing: bool
    pods_only: bool
    pruning: bool = False


def preview(session: Session, request: Request) -> tuple[Report, list[str]]:
    """Return the comparison and the notes. Raises CommandError, also if "no change" might be wrong."""
    if request.pruning and not (request.origin and request.files):
        raise CommandError("--prune needs --from and -f: for an object in a cluster, use --delete")
    notes: list[str] = []
    namespace = request.namespace or default_namespace(session, bool(request.origin))
    if not NAMESPACE.fullmatch(namespace):
        raise CommandError(f"{namespace!r} is not a valid Namespace name: correct -n")
    entries = [
        each
        for path in request.files
        for each in manifests.entries(reader.read(path, notes), namespace, notes)
    ]
    for entry in entries:
        if request.namespace and entry.identity[1] not in ("", namespace):
            raise CommandError(f"{entry} is in Namespace {entry.identity[1]}, not {namespace}: leave out -n")
    scope = ""
    try:
        now = (
            state.of_files(*request.origin, namespace=namespace)
            if request.origin
            else state.of_cluster(session)
        )
        check_namespaces(now, entries, bool(request.origin))
    except cluster.Forbidden as error:
        scope = _only_namespace(request, entries, namespace, error)
        now = local.of_namespace(session, scope)
    then = changed(
        now,
        (),
        request.deleted,
        request.labels,
        offline=bool(request.origin),
        enforced=request.enforced,
        entries=entries,
        namespace=namespace,
        replacing=request.replacing,
    )
    if request.pruning:
        prune(then, entries)
    found = local.review(session, scope, now, then) if scope else compare(now, then)
    if request.pods_only:
        _keep_pods_only(found)
    if not found.changes:
        _check_conclusive(found, then, request.pods_only)
    if not request.origin:
        usage.mark(session, found, now, then)
    notes += now.notes + then.notes + [each.message for each in found.findings]
    return found, list(dict.fromkeys(notes))


def compare(now: State, then: State) -> Report:
    """Compare two states in this process. Raises CommandError."""
    submitted = {key_of(then.objects[key]) for key in then.sources if key in then.objects}
    try:
        return report(now.snapshot(), then.snapshot(), submitted)
    except TooComplex as error:
        raise CommandError(f"cannot compare the policies, because {error}: simplify or split them") from None


def _keep_pods_only(found: Report) -> None:
    """Keep the changes to TCP, UDP and SCTP between known Pods, and count the others in a note."""
    kept = [
        each for each in found.changes if each.scope in ("", UNDECLARED_PORTS) and each.traffic & TRANSPORT
    ]
    if omitted := len(found.changes) - len(kept):
        found.findings.append(
            Finding(NOTE, "", "", f"--pods-only leaves out {omitted} of {len(found.changes)} changes")
        )
    found.changes = kept


def _only_namespace(request: Request, entries: Sequence[Entry], default: str, cause: Exception) -> str:
    """Return the one Namespace that the change is in."""
    named = [text.partition("/") for text in (*request.deleted, *request.enforced) if text != "all"]
    for word, _, name in named:
        if name and not state.kind_of(word).namespaced:
            raise CommandError(f"{word}/{name} is cluster-scoped: ask a cluster administrator to preview it")
    names = [name for _, _, name in named]
    names += [pod for pod, _ in request.labels]
    found = {name.rpartition("/")[0] or default for name in names}
    found.update(each.identity[1] for each in entries if each.identity[1])
    if len(found) > 1:
        raise CommandError(f"{cause}; preview the Namespaces {', '.join(sorted(found))} one at a time")
    return found.pop() if found else default


def _check_conclusive(found: Report, then: State, pods_only: bool) -> None:
    sources = {
        (title(then.objects[key]), key[1]): file for key, file in then.sources.items() if key in then.objects
    }
    for each in found.findings:
        if each.type == UNCERTAIN or (each.type == OUT_OF_SCOPE and not pods_only):
            source = sources.get((each.subject, each.namespace), "the change")
            remedy = "; check the rest with `antctl explain`, then add --pods-only"
            raise CommandError(
                f"cannot tell whether {source} opens or closes anything: {each.message}"
                + (remedy if each.type == OUT_OF_SCOPE else "")
            )

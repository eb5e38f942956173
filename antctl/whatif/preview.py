"""Run what-if: read the present state, apply the change, and compare here or in the controller."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from antctl.api.session import Session
from antctl.errors import CommandError
from antctl.repository import cluster, references, state
from antctl.repository.manifests import Entry
from antctl.repository.settings import DEFAULTS, Settings
from antctl.repository.state import State, default_namespace
from antctl.repository.unknowns import Hides, Unknown, listing
from antctl.whatif import doubts, local, usage
from antctl.whatif.apply import in_unknown_namespaces, prune
from antctl.whatif.change import changed
from computation.reachability.building import Hints
from computation.reachability.dimensions import TRANSPORT
from computation.reachability.sets import TooComplex
from computation.reachability.snapshot import key_of
from computation.whatif.changes import UNDECLARED_PORTS
from computation.whatif.findings import NOTE, OUT_OF_SCOPE, UNCERTAIN, Finding, title
from computation.whatif.report import Report, report
from computation.whatif.services import Rerouted
from computation.whatif.validation import NAMESPACE
from runtime.text import abbreviate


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


class Outcome(NamedTuple):
    """A comparison. With ``unknowns``, more or other connections may open or close than it lists."""

    report: Report
    notes: list[str]
    unknowns: list[Unknown]
    is_reliable: bool  # False if the change may have moved known objects into an unknown


def preview(session: Session, request: Request) -> tuple[Report, list[str]]:
    """Return the comparison and the notes. Raises CommandError, also if "no change" might be wrong."""
    return evaluate(session, request)[:2]


def evaluate(session: Session, request: Request, settings: Settings = DEFAULTS) -> Outcome:
    """Do the work of `preview`, and also return the unknowns that matter."""
    if request.pruning and not (request.origin and request.files):
        raise CommandError("--prune needs --from and -f: for an object in a cluster, use --delete")
    notes: list[str] = []
    namespace = request.namespace or default_namespace(session, bool(request.origin))
    if not NAMESPACE.fullmatch(namespace):
        raise CommandError(f"{namespace!r} is not a valid Namespace name: correct -n")
    entries, incoming = state.read_entries(request.files, namespace, settings, notes)
    for entry in entries:
        if request.namespace and entry.identity[1] not in ("", namespace):
            raise CommandError(f"{entry} is in Namespace {entry.identity[1]}, not {namespace}: leave out -n")
    scope = ""
    try:
        now = (
            state.of_manifests(request.origin, namespace, settings)
            if request.origin
            else state.of_cluster(session)
        )
        incoming += in_unknown_namespaces(now, entries, bool(request.origin))
    except cluster.Forbidden as error:
        scope = _only_namespace(request, entries, namespace, error)
        now = local.of_namespace(session, scope)
    # The change is not to blame for the errors of the present state, and may repair them.
    present, now.unknowns, now.sources = now.unknowns, [], {}
    if request.pruning:  # -f is the whole repository, so these would repeat its notes
        now.notes = []
    now.inherited, now.drafts, now.settings = now.drafts, set(), settings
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
    incoming += then.unknowns
    if request.origin:
        changing, then.unknowns = doubts.between_checkouts(present, incoming, entries, request.pruning)
        changing += doubts.orphaned(now, entries) if request.pruning else ()
    else:
        changing, then.unknowns = doubts.against_cluster(session, incoming, namespace, request.replacing), []
    then.unknowns += (each for each in changing if each.invalid)
    services = doubts.rerouted(now, then)
    if scope:
        found, unknowns = local.review(session, scope, now, then), list(doubts.for_team(then, services))
    else:
        found, unknowns = _compare(now, then, services)
    unknowns = changing if changing and not found.changes else [*changing, *unknowns]
    if request.pods_only:
        _keep_pods_only(found)
    if not found.changes and (reasons := [*unknowns, *_inconclusive(found, then, request, unknowns)]):
        edited = abbreviate(sorted(map(State.subject, doubts.edited(now, then))), 3)
        cause = "input that is not understood" if changing else edited or "rules"
        advice = "\nName a further path in both --from and -f." * request.pruning
        advice += "".join(f"\nNote: {each}." for each in settings.unmatched())
        raise CommandError(
            f"cannot tell whether the change to {cause} opens or closes anything:\n{listing(reasons)}{advice}"
        )
    if not request.origin:
        usage.mark(session, found, now, then)
    notes += settings.unmatched() + now.notes + then.notes + [each.message for each in found.findings]
    notes += doubts.unaffected([*incoming, *then.unknowns], unknowns)
    added = {id(each) for each in incoming if each.hides is Hides.ANYTHING}
    return Outcome(found, list(dict.fromkeys(notes)), unknowns, added.isdisjoint(map(id, changing)))


def compare(now: State, then: State) -> Report:
    """Compare two states in this process. Raises CommandError."""
    return _compare(now, then, ())[0]


def _compare(now: State, then: State, services: Sequence[Rerouted]) -> tuple[Report, list[Unknown]]:
    """Return the comparison, and those unchanged unknowns that could alter it."""
    before, after = now.snapshot(), then.snapshot()
    edited = doubts.edited(now, then)
    submitted = {key_of(then.objects[key]) for key in edited if key in then.sources and key in then.objects}
    unseen = frozenset(each.namespace for each in then.unknowns if each.hides is Hides.PODS)
    hints = Hints(unseen=unseen, pod_ranges=then.settings.pod_ranges)
    try:
        found = report(before, after, submitted, hints=hints, services=services)
    except TooComplex as error:
        raise CommandError(f"cannot compare the policies, because {error}: simplify or split them") from None
    lacking = list(references.unresolved(then, after))
    subjects = {each.subject for each in lacking}
    lacking += (each for each in references.unresolved(now, before) if each.subject not in subjects)
    return found, doubts.affecting([*then.unknowns, *lacking], bool(edited or services), found)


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


def _inconclusive(
    found: Report, then: State, request: Request, listed: Sequence[Unknown]
) -> Iterator[Unknown]:
    """Yield the findings that cast doubt on an empty difference, unless they are listed already."""
    sources = {
        (title(then.objects[key]), key[1]): file for key, file in then.sources.items() if key in then.objects
    }
    for each in found.findings:
        doubtful = each.type == UNCERTAIN or (each.type == OUT_OF_SCOPE and not request.pods_only)
        if doubtful and not any(other.text.endswith(each.message) for other in listed):
            remedy = "check the rest with `antctl explain`, then add --pods-only" * (
                each.type == OUT_OF_SCOPE
            )
            yield Unknown(
                each.subject, each.message, remedy, source=sources.get((each.subject, each.namespace), "")
            )

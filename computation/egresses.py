"""Compute the Pods that each Egress selects, as one group with the Egress's name and uid.

The group is built like a user-defined group (computation.unions), so it shares selector results with policies
that select the same Pods. It is empty if the Egress has no selector. Members carry only the Pod's name.

Upstream does not update the group while the Egress has no IP. This implementation always does.
"""

from __future__ import annotations

from collections.abc import Container, Generator, Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from apis.antrea.egresses import Egress
from apis.controlplane.records import EgressGroupDelta, EgressGroupRecord, Member
from apis.controlplane.wire import references
from apis.labels import SelectorError
from apis.policy_subjects import Subject
from computation.errors import MalformedObject
from computation.flushing import Pending, Step
from computation.groups import AppliedToGroup
from computation.namespaces import LabelSet
from computation.pods import Endpoint
from computation.populations import Populations, Selected
from computation.reading import SelectorCache
from computation.steps import Work, chunks

EGRESS: Final = "egress"  # the `Union.purpose` of Egress groups

Overlap = tuple[str, ...]  # the sorted names of all Egresses that select one Pod


class EgressGroup(AppliedToGroup):
    """An Egress's applied-to group. It exists without a policy, and its members have no ports."""

    resource = "egressgroups"
    patch = EgressGroupDelta
    unused = False

    def member(self, endpoint: Endpoint) -> Member | None:
        return None if endpoint.target is None else Member(endpoint.node, *references([endpoint.target]))

    def encoded(self, endpoints: Iterable[Endpoint]) -> list[bytes]:
        return references(super().encoded(endpoints))

    def new_span_in_steps(self) -> Generator[None, None, frozenset[str]]:
        """Return the nodes that have a member of the group, yielding periodically.

        The first call also indexes the members by node, because many nodes read a cluster-wide Egress as soon
        as it is published.
        """
        if self.record is not None:
            return (yield from super().new_span_in_steps())
        by_node: dict[str, dict[bytes, None]] = {}
        for part in chunks(self.endpoints()):
            counted = [endpoint for endpoint in part if endpoint.target is not None]
            for endpoint, member in zip(counted, self.encoded(counted), strict=True):
                by_node.setdefault(endpoint.node, {})[member] = None
            yield
        self._by_node = by_node
        self._counts = {node: len(members) for node, members in by_node.items()}
        return frozenset(by_node)

    def new_record(self, span: frozenset[str]) -> EgressGroupRecord:
        return EgressGroupRecord(self.name, span, self, self.selection.uid)


class _Definition(NamedTuple):
    uid: str
    selected: tuple[Selected, ...]  # one or none
    strict: bool


class Egresses:
    """Records changes to Egresses, and updates their groups at the next flush."""

    def __init__(self, populations: Populations, pending: Pending) -> None:
        self._populations = populations
        self._pending = pending
        self._selectors = SelectorCache()
        self._egresses: dict[str, _Definition] = {}
        self.changed: dict[str, None] = {}  # by name

    def upsert(self, egress: Egress) -> None:
        """Add or update an Egress. Raises MalformedObject."""
        meta = egress.metadata
        if not (meta.name and meta.uid):
            raise MalformedObject("Egress", "", meta.name, "metadata", "name and uid must be set")
        new = _Definition(meta.uid, self._read(egress), egress.spec.strict_enforcement)
        if self._egresses.get(meta.name) != new:
            self._egresses[meta.name] = new
            self.changed[meta.name] = None

    def delete(self, name: str) -> None:
        if self._egresses.pop(name, None) is not None:
            self.changed[name] = None

    def subjects(self) -> Iterator[Subject]:
        """Yield selectors for the Pods of the Egresses that have strictEnforcement."""
        for definition in list(self._egresses.values()):
            for each in definition.selected if definition.strict else ():
                yield Subject("", str(each.namespaces or ""), str(each.pods or ""))

    def label_sets(self) -> Generator[None, None, dict[str, list[LabelSet]]]:
        """Return a snapshot of the label sets that each Egress selects, yielding periodically."""
        found = {}
        for name in self._egresses:
            found[name] = list(self._populations.unions.living[EGRESS, name].label_sets)
            yield
        return found

    def _read(self, egress: Egress) -> tuple[Selected, ...]:
        written = egress.spec.applied_to
        try:
            pods, namespaces = (
                None if selector is None else self._selectors.get(selector, f"spec.appliedTo.{name}")
                for name, selector in (
                    ("podSelector", written.pod_selector),
                    ("namespaceSelector", written.namespace_selector),
                )
            )
        except SelectorError as error:
            raise MalformedObject("Egress", "", egress.metadata.name, error.field, str(error)) from None
        return () if pods is None and namespaces is None else (Selected("", pods, namespaces),)

    def build(self) -> Iterator[Step]:
        """Update the groups of changed Egresses. Yields the deletions of removed ones, and None to pause."""
        changed, self.changed = self.changed, {}
        unions = self._populations.unions
        for name in changed:
            union, wanted = unions.living.get((EGRESS, name)), self._egresses.get(name)
            if union is not None and (wanted is None or wanted.uid != union.uid):
                assert union.applied_to is not None
                self._pending.applied_to.pop(union.applied_to, None)
                yield from self._pending.end(union.applied_to)
                union = None
            if wanted is None:
                continue
            if union is None:
                union = unions.make(EGRESS, name, "")
                union.uid = wanted.uid
                union.applied_to = EgressGroup(union, union.name)
                self._pending.applied_to[union.applied_to] = None
            yield from self._populations.compose(union, wanted.selected)


def find_overlaps(
    selected: Mapping[str, list[LabelSet]], previous: Container[Overlap] = ()
) -> Generator[None, None, set[Overlap]]:
    """Return each distinct set of two or more Egresses that select a Pod, yielding periodically.

    ``selected`` is from `Egresses.label_sets`, and the graph may change meanwhile. A ``previous`` result
    whose Pods were deleted since then is kept, because the snapshot lacks the Pods that replace them.
    """
    work = Work()
    egresses: dict[LabelSet, Overlap] = {}
    for name in sorted(selected):
        extended: dict[int, Overlap] = {}  # label sets share their tuples; hashing a long one is slow
        for label_set in selected[name]:
            names = egresses.get(label_set, ())
            egresses[label_set] = extended.get(id(names)) or extended.setdefault(id(names), (*names, name))
            if work.done():
                yield
    found: set[Overlap] = set()
    for label_set, names in egresses.items():
        if len(names) > 1 and names not in found:
            pods = label_set.pods.values()
            if any(pod.target for pod in pods) if pods else names in previous:
                found.add(names)
        if work.done():
            yield
    return found

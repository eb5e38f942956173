"""Address groups and applied-to groups: their members, their unpublished changes and their spans.

A group's span is the set of nodes that receive it. A group reads its members from its selector's matches
(`Selection`), and stores only the difference from its last published version.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Collection, Generator, Iterable, Iterator
from itertools import chain
from typing import TYPE_CHECKING, ClassVar, Final, Protocol

import msgspec

from apis.controlplane.records import (
    AddressGroupRecord,
    AppliedToGroupRecord,
    FixedMembers,
    GroupDelta,
    GroupRecord,
    Member,
    recounted,
)
from apis.controlplane.wire import member_identity
from computation import steps
from computation.pods import Endpoint
from computation.scopes import Selection
from computation.steps import chunks

if TYPE_CHECKING:
    from computation.policies import Policy

ADDRESS_GROUPS: Final = "addressgroups"
APPLIED_TO_GROUPS: Final = "appliedtogroups"

PodKey = tuple[str, str]  # namespace, name
Replacement = tuple["Member | None", "Member | None"]  # a Pod's published and current member
Notes = dict[PodKey, Replacement]
NO_NODES: Final[frozenset[str]] = frozenset()

# Groups with more members than this are counted and indexed by node. Smaller ones are scanned.
LARGE_FROM: Final = 64


class Group(msgspec.Struct, eq=False):
    """The base of all group kinds. ``record`` is the published version, or None before the first."""

    resource: ClassVar[str]
    patch: ClassVar[type[GroupDelta]] = GroupDelta

    selection: Selection
    name: str  # the selection's
    # The unpublished member changes, by Pod.
    pending: Notes | None = None
    record: GroupRecord | None = None

    @abstractmethod
    def member(self, endpoint: Endpoint) -> Member | None:
        """Return the endpoint as a member of this group, or None if it is not eligible."""

    def endpoints(self) -> Iterable[Endpoint]:
        label_sets = self.selection.label_sets
        if len(label_sets) == 1:  # the pods of one workload, as in most groups
            (only,) = label_sets
            return only.pods.values()
        return chain.from_iterable(each.pods.values() for each in label_sets)

    def larger_than(self, members: int) -> bool:
        """Estimate whether the published group has more than ``members`` members; ineligible Pods count."""
        return self.selection.larger_than(members - len(self.pending or ()))

    def members(self) -> Iterator[Member]:
        """Yield the current members, including unpublished ones."""
        for endpoint in self.endpoints():
            member = self.member(endpoint)
            if member is not None:
                yield member

    def touch(self, key: PodKey, before: Endpoint | None, after: Endpoint | None) -> bool:
        """Record that a Pod changed from ``before`` to ``after`` (None: not selected by this group).

        Return False if the change does not affect the group.
        """
        if self.record is None:
            return False  # not published yet: its first version has everything
        old = None if before is None else self.member(before)
        new = None if after is None else self.member(after)
        if old == new:
            return False
        if self.pending is None:
            self.pending = {key: (old, new)}
        else:
            first = self.pending.get(key)
            self.pending[key] = (old if first is None else first[0], new)
        return True

    def draft(self, notes: Notes, namespace: str, pods: list[tuple[str, Endpoint]], leaving: bool) -> None:
        """Record in ``notes`` that these Pods enter or leave the group, without changing the group yet.

        ``notes`` maps each Pod to its published and its new GroupMember (None if absent). `note` applies it.
        """
        if self.record is None:
            return
        pending = self.pending or {}
        for name, endpoint in pods:
            if (member := self.member(endpoint)) is not None:
                old, new = (member, None) if leaving else (None, member)
                first = pending.get(key := (namespace, name))
                notes[key] = (old if first is None else first[0], new)

    def note(self, notes: Notes) -> bool:
        """Add a batch of member changes to the unpublished ones. Return False if the batch is empty."""
        if self.pending is None:
            self.pending = notes or None
        else:
            self.pending.update(notes)
        return bool(notes)

    @abstractmethod
    def last_members(self) -> Generator[None, None, FixedMembers]:
        """Return a copy of the published members for use after the group's deletion, yielding
        periodically.
        """

    def mark_published(self, delta: GroupDelta) -> None:
        """Update the group's caches after ``delta`` has been published."""
        self.pending = None

    @property
    def much_changed(self) -> bool:
        """Whether too many members changed to compute the group's patch without pausing."""
        return self.pending is not None and len(self.pending) > steps.STEP

    def delta(self, leaving: frozenset[str] = NO_NODES) -> GroupDelta:
        """Return the member changes since the published version."""
        views = self.record is not None and self.record.has_views
        added: list[Member] = []
        removed: list[Member] = []
        replaced: list[Member] = []
        if self.pending:
            _sort(self.pending.values(), views, added, removed, replaced)
        return self.patch(
            self.name, views, tuple(added), tuple(removed), tuple(replaced), leaving, self.selection.uid
        )

    def delta_in_steps(self, leaving: frozenset[str] = NO_NODES) -> Generator[None, None, GroupDelta]:
        views = self.record is not None and self.record.has_views
        added: list[Member] = []
        removed: list[Member] = []
        replaced: list[Member] = []
        for part in chunks((self.pending or {}).values()):
            _sort(part, views, added, removed, replaced)
            yield
        delta = self.patch(
            self.name, views, tuple(added), tuple(removed), tuple(replaced), leaving, self.selection.uid
        )
        yield from delta.sort_in_steps()
        return delta


def _sort(
    changes: Iterable[Replacement],
    views: bool,
    added: list[Member],
    removed: list[Member],
    replaced: list[Member],
) -> None:
    """Sort changes into added members, removed members, and members that an added one replaces."""
    for old, new in changes:
        if old == new:
            continue
        if new is not None:
            added.append(new)
        if old is not None:
            same = (
                new is not None
                and (old.node == new.node or not views)
                and member_identity(old.encoded) == member_identity(new.encoded)
            )
            (replaced if same else removed).append(old)


class PolicySpan(Protocol):
    """Provides the nodes that enforce a policy, which are those of its applied-to groups."""

    @property
    def span(self) -> frozenset[str]: ...

    @property
    def policies(self) -> Collection[Policy]: ...


class AddressGroup(Group):
    """The Pods that are a rule's peers. The group is sent to every node that enforces a policy using it."""

    resource = ADDRESS_GROUPS

    # Reference counts for the spans of the policies that use this group.
    targets: dict[PolicySpan, int] = msgspec.field(default_factory=dict)
    respan: bool = True  # whether the published span may be out of date
    _members: list[bytes] | None = None  # cache of a large group's published members

    @property
    def unused(self) -> bool:
        return not self.targets

    def member(self, endpoint: Endpoint) -> Member | None:
        return None if endpoint.address is None else Member("", endpoint.address)

    def published(self, view: str | None) -> list[bytes]:
        """The encoded members of the published version (every node sees all of them)."""
        if self._members is not None:
            return self._members
        found = [
            endpoint.address
            for label_set in self.selection.label_sets
            for endpoint in label_set.pods.values()
            if endpoint.address is not None
        ]
        return found if not self.pending else _undone(found, self.pending.values(), None)

    def collect_in_steps(self) -> Iterator[None]:
        """Cache a large group's members before it is first published, yielding periodically."""
        members: list[bytes] = []
        for part in chunks(self.endpoints()):
            members += [endpoint.address for endpoint in part if endpoint.address is not None]
            yield
        self._members = members

    def mark_published(self, delta: GroupDelta) -> None:
        super().mark_published(delta)
        if delta.added or delta.removed or delta.replaced:
            self._members = None

    def last_members(self) -> Generator[None, None, FixedMembers]:
        found: list[bytes] = []
        for part in chunks(self.endpoints()):
            found += [endpoint.address for endpoint in part if endpoint.address is not None]
            if len(part) == steps.STEP:
                yield
        return FixedMembers(found if not self.pending else _undone(found, self.pending.values(), None))

    def span(self) -> frozenset[str]:
        """Return the nodes that need the group because they enforce a policy that uses it."""
        self.respan = False
        if len(self.targets) == 1:
            (target,) = self.targets
            return target.span
        return frozenset().union(*[target.span for target in self.targets])

    def span_in_steps(self) -> Generator[None, None, frozenset[str]]:
        self.respan = False
        union: set[str] = set()
        size = 0
        for target in self.targets:
            union |= target.span
            size += 1 + len(target.span)
            if size > 16 * steps.STEP:  # a set union is much faster than adding names one by one
                size = 0
                yield
        return frozenset(union)

    def new_record(self, span: frozenset[str]) -> AddressGroupRecord:
        return AddressGroupRecord(self.name, span, self, self.selection.uid)

    def use(self, target: PolicySpan) -> None:
        self.respan = True
        self.targets[target] = self.targets.get(target, 0) + 1

    def release(self, target: PolicySpan) -> None:
        self.respan = True
        left = self.targets[target] - 1
        if left:
            self.targets[target] = left
        else:
            del self.targets[target]


class AppliedToGroup(Group):
    """The Pods to which policies apply. Each node that has members receives only its own."""

    resource = APPLIED_TO_GROUPS

    policies: dict[Policy, None] = msgspec.field(default_factory=dict)
    span: frozenset[str] = NO_NODES  # as of the last flush
    _counts: dict[str, int] | None = None
    _by_node: dict[str, dict[bytes, None]] | None = None  # of the published version

    @property
    def unused(self) -> bool:
        return not self.policies

    def member(self, endpoint: Endpoint) -> Member | None:
        return None if endpoint.target is None else Member(endpoint.node, endpoint.target)

    def encoded(self, endpoints: Iterable[Endpoint]) -> list[bytes]:
        """Return the encoded members for those endpoints that are eligible for this group."""
        return [endpoint.target for endpoint in endpoints if endpoint.target is not None]

    def published(self, view: str | None) -> list[bytes]:
        """The encoded members of the published version, all or those of one node."""
        if view is None:
            if self._by_node is not None:
                return list(chain.from_iterable(self._by_node.values()))
            found = []
            for label_set in self.selection.label_sets:
                found += self.encoded(label_set.pods.values())
            return found if not self.pending else _undone(found, self.pending.values(), None)
        if not self.selection.larger_than(LARGE_FROM):
            found = self.encoded([endpoint for endpoint in self.endpoints() if endpoint.node == view])
            return found if not self.pending else _undone(found, self.pending.values(), view)
        # Hundreds of nodes ask for their part of the same version, one after the other.
        if self._by_node is None:
            self._by_node = self._published_by_node()
        return list(self._by_node.get(view, ()))

    def _published_by_node(self) -> dict[str, dict[bytes, None]]:
        endpoints: dict[str, list[Endpoint]] = {}
        for label_set in self.selection.label_sets:
            for endpoint in label_set.pods.values():
                known = endpoints.get(endpoint.node)
                if known is None:
                    endpoints[endpoint.node] = [endpoint]
                else:
                    known.append(endpoint)
        by_node = {node: dict.fromkeys(self.encoded(there)) for node, there in endpoints.items()}
        for old, new in (self.pending or {}).values():
            if new is not None and new.node in by_node:
                by_node[new.node].pop(new.encoded, None)
            if old is not None:
                by_node.setdefault(old.node, {})[old.encoded] = None
        return by_node

    def mark_published(self, delta: GroupDelta) -> None:
        super().mark_published(delta)
        if self._by_node is not None:
            if len(delta.added) + len(delta.removed) > steps.STEP:
                self._by_node = None
                return
            for member in (*delta.removed, *delta.replaced):
                self._by_node.get(member.node, {}).pop(member.encoded, None)
            for member in delta.added:
                self._by_node.setdefault(member.node, {})[member.encoded] = None

    def last_members(self) -> Generator[None, None, FixedMembers]:
        last: dict[tuple[bytes, str], None] = {}  # with their nodes: a Service is the same member on many
        for part in chunks(self.endpoints()):
            counted = [each for each in part if each.target is not None]
            nodes = [each.node for each in counted]
            last.update(dict.fromkeys(zip(self.encoded(counted), nodes, strict=True)))
            if len(part) == steps.STEP:
                yield
        for changes in chunks((self.pending or {}).values()):
            for old, new in changes:
                if new is not None:
                    last.pop((new.encoded, new.node), None)
                if old is not None:
                    last[(old.encoded, old.node)] = None
            if len(changes) == steps.STEP:
                yield
        return FixedMembers([member for member, _ in last], [node for _, node in last])

    def first_span(self) -> frozenset[str] | None:
        """Return the nodes of a new group's members, or None if there are too many to scan without
        pausing.
        """
        nodes, left = [], steps.STEP
        for label_set in self.selection.label_sets:
            if (left := left - len(label_set.pods)) < 0:
                return None
            for endpoint in label_set.pods.values():
                if endpoint.target is not None:
                    nodes.append(endpoint.node)
        return frozenset(nodes)

    @property
    def respan_takes_long(self) -> bool:
        """Whether recomputing the nodes of the members is too much work to do without pausing."""
        if self.pending is not None and len(self.pending) > steps.STEP:
            return True
        return self._counts is None and self.selection.larger_than(steps.STEP)

    def new_span(self) -> frozenset[str]:
        """Return the nodes of the current members, reusing the previous set if it is unchanged."""
        gone: set[str] = set()
        come: set[str] = set()
        self._note((self.pending or {}).values(), gone, come)
        return self._moved_span(gone, come)

    def new_span_in_steps(self) -> Generator[None, None, frozenset[str]]:
        """Return the nodes of the current members, yielding periodically.

        Also counts members by node, so that later updates are quick.
        """
        gone: set[str] = set()
        come: set[str] = set()
        for changes in chunks((self.pending or {}).values()):
            self._note(changes, gone, come)
            yield
        if self._counts is None:
            counts: dict[str, int] = {}
            for part in chunks(self.endpoints()):
                for endpoint in part:
                    if endpoint.target is not None:
                        counts[endpoint.node] = counts.get(endpoint.node, 0) + 1
                yield
            self._counts = counts
        return frozenset(self._counts) if self.record is None else self._moved_span(gone, come)

    def _note(self, changes: Iterable[Replacement], gone: set[str], come: set[str]) -> None:
        counts = self._counts
        for old, new in changes:
            if old == new:
                continue
            if old is not None:
                gone.add(old.node)
                if counts is not None:
                    counts[old.node] -= 1
                    if not counts[old.node]:
                        del counts[old.node]
            if new is not None:
                come.add(new.node)
                if counts is not None:
                    counts[new.node] = counts.get(new.node, 0) + 1

    def _moved_span(self, gone: set[str], come: set[str]) -> frozenset[str]:
        if gone - come:
            gone -= self._nodes_left(gone)
        gone -= come
        if gone or not come <= self.span:
            return frozenset((self.span - gone) | come)
        return self.span

    def _nodes_left(self, nodes: set[str]) -> set[str]:
        """Return the subset of ``nodes`` that still have a member."""
        if self._counts is None:
            if not self.selection.larger_than(LARGE_FROM):
                return {member.node for member in self.members() if member.node in nodes}
            self._counts = {}
            for member in self.members():
                self._counts[member.node] = self._counts.get(member.node, 0) + 1
        return {node for node in nodes if node in self._counts}

    def new_record(self, span: frozenset[str]) -> GroupRecord:
        return AppliedToGroupRecord(self.name, span, self, self.selection.uid)


def _undone(
    found: list[bytes], changes: Iterable[tuple[Member | None, Member | None]], view: str | None
) -> list[bytes]:
    """Return the published members, by reverting the unpublished changes in the current ones."""
    kept = dict.fromkeys(found)
    if len(kept) < len(found):
        pairs = list(changes)
        return recounted(
            found, [new for _, new in pairs if new is not None], [old for old, _ in pairs if old is not None]
        )
    for old, new in changes:
        if new is not None and (view is None or new.node == view):
            kept.pop(new.encoded, None)
        if old is not None and (view is None or old.node == view):
            kept[old.encoded] = None
    return list(kept)

"""Address groups and applied-to groups: who is in them, on which nodes they are, what changed since the last
flush.

A group holds no members of its own: they are the pods of its selection's label sets. What it holds is the
difference to its last published version, for as long as there is one.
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
Replacement = tuple["Member | None", "Member | None"]  # what is published of a pod, and what is now
Notes = dict[PodKey, Replacement]
NO_NODES: Final[frozenset[str]] = frozenset()

# Up to so many members, those of one node are looked for; above, they are counted and kept by node.
LARGE_FROM: Final = 64


class Group(msgspec.Struct, eq=False):
    """What all kinds have in common. ``record`` is the published version, None before the first."""

    resource: ClassVar[str]
    patch: ClassVar[type[GroupDelta]] = GroupDelta

    selection: Selection
    name: str  # the selection's
    # Pods whose membership is not the published one: what is published, and what is now.
    pending: Notes | None = None
    record: GroupRecord | None = None

    @abstractmethod
    def member(self, endpoint: Endpoint) -> Member | None:
        """The endpoint as a member of this group, or None where it does not count."""

    def endpoints(self) -> Iterable[Endpoint]:
        label_sets = self.selection.label_sets
        if len(label_sets) == 1:  # the pods of one workload, as in most groups
            (only,) = label_sets
            return only.pods.values()
        return chain.from_iterable(each.pods.values() for each in label_sets)

    def larger_than(self, members: int) -> bool:
        """Whether the published version has more, or nearly: pods that do not count as members count here."""
        return self.selection.larger_than(members - len(self.pending or ()))

    def members(self) -> Iterator[Member]:
        """The members as they are now."""
        for endpoint in self.endpoints():
            member = self.member(endpoint)
            if member is not None:
                yield member

    def touch(self, key: PodKey, before: Endpoint | None, after: Endpoint | None) -> bool:
        """Note that a pod changed from ``before`` to ``after`` (None: not selected by this group).

        False where that makes no difference to the group.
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
        """Add to ``notes`` what `touch` would note of pods that enter or leave."""
        if self.record is None:
            return
        pending = self.pending or {}
        for name, endpoint in pods:
            if (member := self.member(endpoint)) is not None:
                old, new = (member, None) if leaving else (None, member)
                first = pending.get(key := (namespace, name))
                notes[key] = (old if first is None else first[0], new)

    def note(self, notes: Notes) -> bool:
        """Take over a draft. False where it is empty."""
        if self.pending is None:
            self.pending = notes or None
        else:
            self.pending.update(notes)
        return bool(notes)

    @abstractmethod
    def last_members(self) -> Generator[None, None, FixedMembers]:
        """The members of the published version, for when the group is gone; in steps."""

    def told(self, delta: GroupDelta) -> None:
        """The published version is now the one that ``delta`` makes."""
        self.pending = None

    @property
    def much_changed(self) -> bool:
        """Whether so many pods changed that `delta` has to be made in steps."""
        return self.pending is not None and len(self.pending) > steps.STEP

    def delta(self, leaving: frozenset[str] = NO_NODES) -> GroupDelta:
        """The difference between the published version and now."""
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
    """Into the members that a patch adds and removes, and those that an added one replaces."""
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


class Reach(Protocol):
    """Where policies are in force: an applied-to group, or several together (computation.native.policies)."""

    @property
    def span(self) -> frozenset[str]: ...

    @property
    def policies(self) -> Collection[Policy]: ...


class AddressGroup(Group):
    """Pods that may be at the other end of a rule. Its span is that of the policies that use it."""

    resource = ADDRESS_GROUPS

    # Where the policies that use this group are in force, each with the number of such uses.
    targets: dict[Reach, int] = msgspec.field(default_factory=dict)
    respan: bool = True  # whether the span of the published version may not be the present one
    _members: list[bytes] | None = None  # of the published version, of a large group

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
        """Before the first version of a large group is told: have its members at hand for who encodes it."""
        members: list[bytes] = []
        for part in chunks(self.endpoints()):
            members += [endpoint.address for endpoint in part if endpoint.address is not None]
            yield
        self._members = members

    def told(self, delta: GroupDelta) -> None:
        super().told(delta)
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
        """The union of the spans of the policies that use the group."""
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
            if size > 16 * steps.STEP:  # a set of names joins another much faster than names do
                size = 0
                yield
        return frozenset(union)

    def new_record(self, span: frozenset[str]) -> AddressGroupRecord:
        return AddressGroupRecord(self.name, span, self, self.selection.uid)

    def use(self, target: Reach) -> None:
        self.respan = True
        self.targets[target] = self.targets.get(target, 0) + 1

    def release(self, target: Reach) -> None:
        self.respan = True
        left = self.targets[target] - 1
        if left:
            self.targets[target] = left
        else:
            del self.targets[target]


class AppliedToGroup(Group):
    """Pods to which policies apply. Its span is the nodes of its members; each node sees its own."""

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
        """Those of the endpoints that count, as members."""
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

    def told(self, delta: GroupDelta) -> None:
        super().told(delta)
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
        """`new_span` before the first version; None where it has to be made in steps."""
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
        """Whether `new_span` has to be made in steps."""
        if self.pending is not None and len(self.pending) > steps.STEP:
            return True
        return self._counts is None and self.selection.larger_than(steps.STEP)

    def new_span(self) -> frozenset[str]:
        """The nodes of the members as they are now; the present object where nothing changed."""
        gone: set[str] = set()
        come: set[str] = set()
        self._note((self.pending or {}).values(), gone, come)
        return self._moved_span(gone, come)

    def new_span_in_steps(self) -> Generator[None, None, frozenset[str]]:
        """The same; counts the members of each node on the way, so that it is done in steps only once."""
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
        """Those of ``nodes`` that still have a member."""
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
    """``found``, which is as of now, with the changes since the published version undone."""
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

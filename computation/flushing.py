"""Track what has changed since the last flush, and emit the changes in dependency order.

First come groups that are new, have other members or gain nodes; then policies; then groups that lose nodes
or are deleted. A group that both grows and loses nodes in one batch is emitted twice.

A flush is an iterator. Each item is one object's change, or None for a pause (see computation.steps).
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator

from apis.controlplane import wire
from apis.controlplane.records import SPAN_ONLY, GroupDelta, GroupRecord
from apis.record import Change
from computation import steps
from computation.groups import NO_NODES, AddressGroup, AppliedToGroup, Notes
from computation.namespaces import LabelSet, Namespace
from computation.pods import Endpoint
from computation.policies import Policy
from computation.scopes import Selection
from computation.steps import Work, chunks

NETWORK_POLICIES = "networkpolicies"

Step = Change | None
AnyGroup = AddressGroup | AppliedToGroup
Ending = tuple[AnyGroup, frozenset[str]]  # a group and its remaining span


def _keep(group: AnyGroup) -> Iterator[None]:
    return iter(())


class Pending:
    """The groups and policies that have changed since the last flush, each listed once."""

    def __init__(self) -> None:
        self.addresses: dict[AddressGroup, None] = {}
        self.applied_to: dict[AppliedToGroup, None] = {}
        self.policies: dict[Policy, None] = {}
        self.ended: dict[str, Policy] = {}  # by uid: policies whose deletion is not yet emitted
        self.logging: dict[Namespace, None] = {}  # Namespaces whose logging setting changed
        # Called for each unused group after its deletion is emitted.
        self.discard: Callable[[AnyGroup], Iterator[None]] = _keep

    def __bool__(self) -> bool:
        return bool(self.addresses or self.applied_to or self.policies or self.logging)

    def touch(
        self,
        selections: Iterable[Selection],
        namespace: Namespace,
        name: str,
        before: Endpoint | None,
        after: Endpoint | None,
    ) -> None:
        """Record that an endpoint was added, changed or removed, in the groups of all given selectors."""
        key = (namespace.name, name)
        for selection in selections:
            addresses, applied_to = selection.addresses, selection.applied_to
            if addresses is not None and addresses.touch(key, before, after):
                self.addresses[addresses] = None
            if applied_to is not None and applied_to.touch(key, before, after):
                self.applied_to[applied_to] = None

    def touch_all(
        self, selection: Selection, label_set: LabelSet, work: Work, leaving: bool
    ) -> Iterator[None]:
        """Record that all Pods of a label set enter or leave one selector's groups.

        Yields periodically; the changes take effect together at the end.
        """
        addresses, applied_to = selection.addresses, selection.applied_to
        of_addresses: Notes = {}
        of_applied_to: Notes = {}
        for part in chunks(label_set.pods.items()):
            if work.done(len(part)):
                yield
            if addresses is not None:
                addresses.draft(of_addresses, label_set.namespace.name, part, leaving)
            if applied_to is not None:
                applied_to.draft(of_applied_to, label_set.namespace.name, part, leaving)
        if addresses is not None and addresses.note(of_addresses):
            self.addresses[addresses] = None
        if applied_to is not None and applied_to.note(of_applied_to):
            self.applied_to[applied_to] = None

    def moved(self, policy: Policy) -> None:
        """Queue a policy and its address groups for update because its set of nodes may have changed."""
        self.policies[policy] = None
        for group in policy.moved():
            group.respan = True
            self.addresses[group] = None

    def flush(self) -> Iterator[Step]:
        """Yield every change since the last flush. Exhaust it before the next input."""
        endings: list[Ending] = []
        if self.applied_to:
            yield from self._applied_to_groups(endings)
        if self.addresses:
            yield from self._address_groups(endings)
        if self.policies or self.logging:
            yield from self._policies()
        for ending, span in endings:
            if ending.unused:
                yield from self.end(ending)
            else:
                yield (yield from self._shrink(ending, span))

    # --- groups, before the policies ---

    def _applied_to_groups(self, endings: list[Ending]) -> Iterator[Step]:
        groups, self.applied_to = self.applied_to, {}
        work = Work()
        for group in groups:
            if group.unused:
                endings.append((group, NO_NODES))
                yield None
                continue
            if group.record is None:
                span = group.first_span()
            else:
                span = None if group.respan_takes_long else group.new_span()
            if span is None:
                span = yield from group.new_span_in_steps()
            if span == group.span:
                span = group.span  # share one set to save memory
            else:
                group.span = span
                for policy in group.policies:
                    self.policies[policy] = None
                    for each in policy.moved():
                        each.respan = True
                        self.addresses[each] = None
                    if work.done():
                        yield None
            delta = (yield from self._long_delta(group, span)) if group.much_changed else None
            yield self._group(group, span, endings, delta)

    def _address_groups(self, endings: list[Ending]) -> Iterator[Step]:
        groups, self.addresses = self.addresses, {}
        for group in groups:
            if group.unused:
                endings.append((group, NO_NODES))
                yield None
                continue
            old = group.record
            if old is not None and not group.respan:
                span = old.span
            else:
                if len(group.targets) > steps.STEP:
                    span = yield from group.span_in_steps()
                else:
                    span = group.span()
                if old is None:
                    if group.selection.larger_than(steps.STEP):
                        yield from group.collect_in_steps()
                elif span == old.span:
                    span = old.span  # share one set to save memory
            delta = (yield from self._long_delta(group, span)) if group.much_changed else None
            yield self._group(group, span, endings, delta)

    @staticmethod
    def _long_delta(group: AnyGroup, span: frozenset[str]) -> Generator[None, None, GroupDelta]:
        leaving = group.record.span - span if group.record is not None else NO_NODES
        return (yield from group.delta_in_steps(leaving))

    def _group(
        self,
        group: AnyGroup,
        span: frozenset[str],
        endings: list[Ending],
        delta: GroupDelta | None,
    ) -> Change | None:
        """Return the group update to publish before the policies, if any.

        If the group must also be withdrawn from some nodes, queue that in ``endings`` for after the policies.
        """
        old = group.record
        if old is None:
            group.record = group.new_record(span)
            return Change(group.resource, None, group.record)
        leaving = old.span - span if span is not old.span else NO_NODES
        if delta is None:
            delta = group.delta(leaving)
        if leaving:
            endings.append((group, span))
            if not delta.added and span <= old.span:
                return None  # it only shrinks, so it is emitted last
            span = span | leaving
        if span is not old.span or delta.added or delta.removed:
            return Change(group.resource, old, self._next(group, old, span, delta), delta)
        group.pending = None
        return None

    @staticmethod
    def _next(group: AnyGroup, old: GroupRecord, span: frozenset[str], delta: GroupDelta) -> GroupRecord:
        new = group.new_record(span)
        old.superseded(new, delta)
        group.record = new
        group.mark_published(delta)
        return new

    # --- policies ---

    def _policies(self) -> Iterator[Step]:
        for namespace in self.logging:
            for part in chunks(namespace.policies.values()):
                for policy in part:
                    policy.body = wire.with_logging(policy.body, namespace.logging)
                    self.policies[policy] = None
                yield None
        self.logging.clear()
        policies, self.policies = self.policies, {}
        self.ended.clear()
        gone: list[Policy] = []
        for each in policies:
            if each.removed:
                gone.append(each)
                yield None
            else:
                yield self._policy(each)
        for each in gone:
            if each.record is not None:
                yield Change(NETWORK_POLICIES, each.record, None)
                each.record = None

    @staticmethod
    def _policy(policy: Policy) -> Change | None:
        old = policy.record
        span = policy.reach.span
        if old is None:
            policy.record = policy.new_record(span)
            return Change(NETWORK_POLICIES, None, policy.record)
        if old.body != policy.body or old.generation != policy.generation:
            policy.record = policy.new_record(span)
            return Change(NETWORK_POLICIES, old, policy.record)
        if old.span != span or old.barred_by != policy.barred_by:
            policy.record = policy.new_record(span)
            return Change(NETWORK_POLICIES, old, policy.record, SPAN_ONLY)
        return None

    # --- groups, after the policies ---

    def _shrink(self, group: AnyGroup, span: frozenset[str]) -> Generator[None, None, Change]:
        old = group.record
        assert old is not None
        # Empty if the group was already emitted.
        delta = (yield from group.delta_in_steps()) if group.much_changed else group.delta()
        return Change(group.resource, old, self._next(group, old, span, delta), delta)

    def end(self, group: AnyGroup) -> Iterator[Step]:
        """Yield the deletion of a group that is no longer used."""
        old = group.record
        if old is not None:
            old.settled((yield from group.last_members()))
            group.record = None
            yield Change(group.resource, old, None)
        yield from self.discard(group)

"""A model of every object that the selectors could match, whether or not it exists today.

Each selector gets a *generic member*, which is only in the groups that all of the selector's matches are in.
A real object is in at least those groups. So rules that cover a generic member cover every match. Pass rules
are the exception, because matching one more of them can skip the covering rule: see `with_passes`.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property, reduce
from itertools import product
from operator import and_

from apis.labels import EVERYTHING, Requirement, Selector, parse
from computation.index import SelectorIndex
from computation.lint.specs import OF_NAMESPACE, flattened, namespace_labels
from computation.reachability.dimensions import with_label
from computation.reachability.ends import End
from computation.reachability.labelmatching import LabelMatcher
from computation.reachability.matching import backend_group
from computation.reachability.members import (
    ANY_VALUE,
    ENTITY,
    NODE,
    OTHER_ADDRESSES,
    POD,
    REMOTE_POD,
    Member,
    braced,
)
from computation.reachability.model import Model
from computation.reachability.peermaps import indexes
from computation.reachability.peers import PeerSelector
from computation.reachability.rules import Rule
from computation.reachability.selectors import SelectorUse, enforced_policies, uses_of
from computation.reachability.sets import ALL
from computation.reachability.snapshot import NAME_LABEL, Snapshot
from computation.reachability.standins import check_count, namespace_name, required_labels


def assume_future_namespaces(snapshot: Snapshot) -> None:
    """Expand ``namespaces`` peers also for a Namespace that does not exist yet. Call it before `build`."""
    selectors = {subject[1] for subject in snapshot.graph.subjects(None) if not subject[0]}
    snapshot.assume_namespaces(
        {
            namespace_name(labels): dict(labels)
            for each in selectors
            for labels in required_labels(parse(each))
        }
    )


class GenericModels:
    """``subjects`` has the generic members of each applied-to group, as classes of both models."""

    def __init__(self, snapshot: Snapshot, known: Model) -> None:
        self._assumed = snapshot.assumed_namespaces
        self._defined = dict(snapshot.namespaces)
        for name in snapshot.undefined_namespaces:
            del self._defined[name]
        anything = [PeerSelector(kind, EVERYTHING, "", EVERYTHING) for kind in (POD, NODE, ENTITY)]
        self._uses: dict[PeerSelector, set[SelectorUse]] = {each: set() for each in anything}
        for policy in enforced_policies(snapshot.graph):
            for use in map(_with_address_scope, uses_of(snapshot.graph, policy)):
                self._uses.setdefault(use.selector, set()).add(use)
        services = _backend_groups(known.state.all_rules())
        members = [OTHER_ADDRESSES]
        ends = [End(groups=services)]
        for index in indexes(known.of_kind(REMOTE_POD)):
            members.append(known.classes[index][0])
            ends.append(known.ends[index])
        self.subjects: dict[str, list[int]] = defaultdict(list)
        for selector, member, end in self._members():
            for use in self._uses[selector]:
                if use.is_target:
                    self.subjects[use.group].append(len(ends))
            members.append(member)
            ends.append(end._replace(groups=end.groups | services) if selector in anything else end)
        self.model = Model([[each] for each in members], ends, known.state)

    def _members(self) -> Iterator[tuple[PeerSelector, Member, End]]:
        flat = {each: flattened(each) for each in self._uses}
        counts = Counter(each for selector in flat.values() for each in selector.requirements)

        def rarest(selector: PeerSelector) -> Selector:
            ordered = sorted(
                flat[selector].requirements, key=lambda each: (not each.positive_values, counts[each])
            )
            return Selector(ordered[:1])

        index = SelectorIndex(rarest, flat)
        for selector, own in flat.items():
            choices = required_labels(selector.labels), required_labels(selector.namespaces)
            check_count(len(choices[0]) * len(choices[1]))
            for required, home in product(*choices):
                name = selector.namespace or dict(home).get(NAME_LABEL, ANY_VALUE)
                space = self._defined.get(name) or {NAME_LABEL: name, **self._assumed.get(name, {})}
                space = {**dict(home), **space}
                labels = dict(required) | namespace_labels(space)
                uses = [
                    use
                    for other in {selector, *index.candidates(labels)}
                    if other.kind == selector.kind
                    and all(
                        _implied(each, own, labels, name in self._defined)
                        for each in flat[other].requirements
                    )
                    for use in self._uses[other]
                ]
                targets = frozenset(use.group for use in uses if use.is_target)
                groups = frozenset(use.group for use in uses if not use.is_target)
                pairs = tuple(space.items())
                place = name if name in self._defined else braced(pairs)
                member = Member(selector.kind, place, labels=required, namespace_labels=pairs)
                yield selector, member, End(targets, groups, inside=True, unknown_ports=selector.kind != NODE)

    @cached_property
    def with_passes(self) -> Model:
        """The same model, in which members may also have the labels and Services that Pass rules select."""
        model = self.model
        passes = [rule for rule in model.state.all_rules() if rule.action == "Pass"]
        names = {name for rule in passes for name in (*rule.targets, *rule.groups)}
        if not names:
            return model
        uses = [use for some in self._uses.values() for use in some if use.group in names]
        matcher = LabelMatcher(uses, self._defined, ())
        services = _backend_groups(passes)
        ends = []
        for (member,), end in zip(model.classes, model.ends, strict=True):
            more = matcher.with_groups(end, member, more_labels=True, more_namespace_labels=True)
            ends.append(
                more._replace(targets=end.targets | more.targets, groups=end.groups | more.groups | services)
            )
        return Model(model.classes, ends, model.state)


def _backend_groups(rules: Iterable[Rule]) -> frozenset[str]:
    return frozenset(backend_group(each) for rule in rules for each in rule.services)


def _with_address_scope(use: SelectorUse) -> SelectorUse:
    """Make a Node selector that omits secondary addresses narrower than one that includes them."""
    if use.selector.kind == NODE and use.selection.scope.namespace is not None:
        return use._replace(selector=use.selector._replace(namespace="primary addresses"))
    return use


def _implied(
    wanted: Requirement, selector: Selector, labels: Mapping[str, str], namespace_is_known: bool
) -> bool:
    """Return whether every match of the selector that has at least these labels meets the requirement."""
    if wanted in selector.requirements:
        return True
    if labels.get(wanted.key, ANY_VALUE) != ANY_VALUE or (
        namespace_is_known and wanted.key.startswith(OF_NAMESPACE)
    ):
        return wanted.matches(labels)
    given = (with_label("", each) for each in selector.requirements if each.key == wanted.key)
    return reduce(and_, given, ALL) <= with_label("", wanted)

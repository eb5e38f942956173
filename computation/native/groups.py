"""Resolve Groups and ClusterGroups to their members, for the policies that refer to them.

A group has selectors, a Service reference, IP blocks or child groups. A group whose children have children is
*nested* too deeply, and is empty until that is corrected (Antrea v2.7). A missing group is empty too.

A namespaced group has the key namespace/name, and its children are in the same Namespace.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator
from typing import NamedTuple, TypeVar

from apis.antrea.groups import Group
from apis.kubernetes.core import Service
from apis.labels import EQUALS, Requirement, Selector
from apis.naming import group_key
from computation.errors import MalformedObject
from computation.native.faults import FieldReader
from computation.populations import Populations, Selected
from computation.reading import SelectorCache, Warn, encoded_block, malformed
from computation.unions import Union

Key = TypeVar("Key")

ADDRESSES, TARGETS = "addresses", "targets"  # values of `Union.purpose`


class Definition(NamedTuple):
    """A parsed group spec. At most one of the fields after ``uid`` is set."""

    uid: str
    selected: Selected | None = None
    service: tuple[str, str] | None = None  # namespace, name
    blocks: tuple[bytes, ...] = ()  # encoded
    children: tuple[str, ...] = ()


_MISSING = Definition("")


class NamedGroups:
    def __init__(self, populations: Populations, warn: Warn) -> None:
        self._populations = populations
        self._warn = warn
        self._selectors = SelectorCache()
        self._groups: dict[str, Definition] = {}
        self._parents: dict[str, dict[str, None]] = {}  # also of groups that do not exist
        self._services: dict[tuple[str, str], Selector | None] = {}  # None: no selector
        self._references: dict[tuple[str, str], dict[str, None]] = {}  # group keys by referenced Service
        self.changed: dict[str, None] = {}  # groups to resolve again at the next flush

    # --- updates ---

    def upsert(self, group: Group, fail_closed: bool = False) -> None:
        """Add or update a group.

        Raises MalformedObject. With ``fail_closed``, an invalid selector is read literally instead.
        """
        meta = group.metadata
        if not (meta.name and meta.uid):
            raise malformed(group, "metadata", "name and uid must be set")
        definition, fault = read_group(group, self._selectors, self._warn)
        if fault is not None:
            if not fail_closed:
                raise fault
            self._warn(f"{fault.summary}. Its selector is read literally")
        self._define(group_key(meta.namespace, meta.name), definition)

    def delete(self, namespace: str, name: str) -> None:
        self._define(group_key(namespace, name), None)

    def _define(self, key: str, new: Definition | None) -> None:
        old = self._groups.get(key)
        if old == new:
            return
        for child in old.children if old is not None else ():
            _drop(self._parents, child, key)
        if old is not None and old.service is not None:
            _drop(self._references, old.service, key)
        if new is None:
            del self._groups[key]
        else:
            self._groups[key] = new
            for child in new.children:
                self._parents.setdefault(child, {})[key] = None
            if new.service is not None:
                self._references.setdefault(new.service, {})[key] = None
        self._note(key)

    def upsert_service(self, service: Service) -> None:
        labels = service.spec.selector
        equal = [Requirement(key, EQUALS, (value,)) for key, value in (labels or {}).items()]
        selector = Selector(equal) if equal else None
        self._set_service((service.metadata.namespace, service.metadata.name), selector)

    def delete_service(self, namespace: str, name: str) -> None:
        self._set_service((namespace, name), None)

    def _set_service(self, key: tuple[str, str], selector: Selector | None) -> None:
        if self._services.get(key) == selector:
            return
        if selector is None:
            del self._services[key]
        else:
            self._services[key] = selector
        for group in self._references.get(key, ()):
            self._note(group)

    def _note(self, key: str) -> None:
        """Mark a group and its parents as changed."""
        self.changed[key] = None
        for parent in self._parents.get(key, ()):
            self.changed[parent] = None

    def build(self) -> Generator[None, None, Iterable[str]]:
        """Update the selectors of the changed groups, yielding periodically, and return the groups' keys."""
        changed, self.changed = self.changed, {}
        living = self._populations.unions.living
        for key in changed:
            for purpose in (ADDRESSES, TARGETS):
                union = living.get((purpose, key))
                if union is not None:
                    yield from self.compose(union)
        return changed

    # --- queries ---

    def find(self, key: str) -> Definition | None:
        return self._groups.get(key)

    def all(self) -> Iterable[tuple[str, Definition]]:
        return self._groups.items()

    def parents(self, key: str) -> Iterable[str]:
        """Return the keys of the groups that have this one as a child."""
        return self._parents.get(key, ())

    def nested(self, key: str) -> bool:
        return any(self._groups.get(child, _MISSING).children for child in self._groups[key].children)

    def blocks(self, key: str) -> Iterable[bytes]:
        """Yield the encoded IP blocks of a group or its children."""
        for each in self._levels(key):
            yield from each.blocks

    def union(self, key: str, purpose: str) -> Generator[None, None, Union | None]:
        """Return the object that tracks a group's members for use as a peer or in appliedTo (``purpose``).

        Return None if the group is missing or has only IP blocks, or if it is a peer and has no selectors.
        """
        definition = self._groups.get(key)
        if definition is None or definition.blocks:
            return None
        if purpose == ADDRESSES and (
            self.nested(key) or all(each.blocks or each.children for each in self._levels(key))
        ):
            return None
        unions = self._populations.unions
        union = unions.living.get((purpose, key)) or unions.make(
            purpose, key, key.partition("/")[0] if purpose == TARGETS and "/" in key else ""
        )
        union.uid = definition.uid
        yield from self.compose(union)
        return union

    def compose(self, union: Union) -> Iterator[None]:
        """Make ``union``, which tracks a group's members, use the group's current selectors."""
        yield from self._populations.compose(union, self.selected(union.name, union.purpose))

    def selected(self, key: str, purpose: str = ADDRESSES) -> Iterator[Selected]:
        """Yield the selectors of a group or its children. A child that selects Nodes counts only as
        a peer.
        """
        for each in self._levels(key):
            selected = self.own(each)
            if selected is not None and (
                selected.nodes is None or purpose == ADDRESSES or not self._groups[key].children
            ):
                yield selected

    def own(self, definition: Definition) -> Selected | None:
        """Return the group's own selectors, or those of its referenced Service."""
        if definition.service is None:
            return definition.selected
        selector = self._services.get(definition.service)
        return None if selector is None else Selected(definition.service[0], selector)

    def _levels(self, key: str) -> Iterator[Definition]:
        """Yield the group's definition, or its children's. Yield nothing if it is nested too deeply."""
        definition = self._groups.get(key)
        if definition is None or not definition.children:
            if definition is not None:
                yield definition
        elif not self.nested(key):
            for child in definition.children:
                if child in self._groups:
                    yield self._groups[child]

    def computed(self, key: str) -> bool | None:
        """Return whether all of the group's children exist, or None if it is nested too deeply."""
        if self.nested(key):
            return None
        return all(child in self._groups for child in self._groups[key].children)


def read_group(
    group: Group, selectors: SelectorCache, warn: Warn
) -> tuple[Definition, MalformedObject | None]:
    """Return the group's definition and its first invalid field, if any.

    The first of these that is set counts (Antrea v2.7): children, IP blocks, Service, selectors. With none of
    them a Group selects all Pods of its Namespace, and a ClusterGroup selects nothing.
    """
    meta, spec = group.metadata, group.spec
    if spec.child_groups:
        children = dict.fromkeys(group_key(meta.namespace, child) for child in spec.child_groups)
        return Definition(meta.uid, children=tuple(children)), None
    if spec.ip_blocks:
        blocks = (
            encoded_block(group, f"spec.ipBlocks[{index}]", block, warn)
            for index, block in enumerate(spec.ip_blocks)
        )
        return Definition(meta.uid, blocks=tuple(block for block in blocks if block is not None)), None
    service = spec.service_reference
    if service is not None:
        return Definition(meta.uid, service=(service.namespace or meta.namespace, service.name)), None
    fields = FieldReader(group, selectors)
    pods = fields.selector(spec.pod_selector, "spec.podSelector")
    namespaces = fields.selector(spec.namespace_selector, "spec.namespaceSelector")
    entities = fields.selector(spec.external_entity_selector, "spec.externalEntitySelector")
    nodes = fields.selector(spec.node_selector, "spec.nodeSelector")
    home = "" if namespaces is not None or nodes is not None else meta.namespace
    selected = Selected(home, pods, namespaces, entities, nodes)
    return Definition(meta.uid, None if selected == Selected() else selected), fields.first_fault


def _drop(index: dict[Key, dict[str, None]], key: Key, group: str) -> None:
    groups = index[key]
    groups.pop(group, None)
    if not groups:
        del index[key]

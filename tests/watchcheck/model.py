"""What each Node should see, computed without the product's code, and the check of one stream against it."""

from __future__ import annotations

import copy
import uuid
from dataclasses import dataclass, field
from typing import NamedTuple

NAMESPACES, NODES, APPS = ("w", "x", "y", "z"), ("n1", "n2", "n3"), ("a", "b", "c")
KINDS = POLICY, APPLIED_TO, ADDRESSES = "NetworkPolicy", "AppliedToGroup", "AddressGroup"
GROUP_NAMES = uuid.UUID("e4f24a48-ca1f-4d5b-819c-ea7632b22115")


class Violation(AssertionError):
    """The model cannot explain what a watcher received."""


class Pod(NamedTuple):
    node: str
    app: str
    ip: str = ""


class Policy(NamedTuple):
    target: str  # the names of its groups
    source: str
    port: int


class Event(NamedTuple):
    """``value`` is a Policy, a group's members, a patch (added, removed), or None for a deletion."""

    type: str
    kind: str
    name: str
    value: object


def group_name(namespace, app):
    return str(uuid.uuid5(GROUP_NAMES, f"namespace={namespace} And podSelector=app={app}"))


@dataclass
class Namespace:
    name: str
    pods: dict = field(default_factory=dict)  # by name
    policies: dict = field(default_factory=dict)  # by UID

    def view(self, node):
        """Return the objects that a Node needs, or all objects for the Node ""."""
        objects = {}
        for uid, policy in self.policies.items():
            targets = frozenset(
                (name, "") for name, pod in self._members(policy.target) if node in ("", pod.node)
            )
            if targets or not node:
                objects[POLICY, uid] = policy
                objects[APPLIED_TO, policy.target] = targets
                sources = frozenset((name, pod.ip) for name, pod in self._members(policy.source) if pod.ip)
                objects[ADDRESSES, policy.source] = sources
        return objects

    def _members(self, group):
        return [(name, pod) for name, pod in self.pods.items() if group_name(self.name, pod.app) == group]


class Model:
    """``rounds[i][namespace][node]`` is a view after round i, which wrote each Namespace at most once."""

    def __init__(self):
        self.namespaces = [Namespace(name) for name in NAMESPACES]
        self.rounds = {}
        self.round = -1
        self.commit()

    def commit(self):
        self.round += 1
        self.rounds[self.round] = {
            each.name: {node: each.view(node) for node in ("", *NODES)} for each in self.namespaces
        }

    def forget_before(self, oldest):
        self.rounds = {number: views for number, views in self.rounds.items() if number >= oldest}

    def state(self, node):
        return {
            key: value for views in self.rounds[self.round].values() for key, value in views[node].items()
        }


def events_between(before, after, node):
    """Return the events of one write. Only a Node's watch gets changes of groups as patches."""
    events = {Event("DELETED", kind, name, None) for kind, name in before.keys() - after.keys()}
    for key, value in after.items():
        kind, name = key
        if key not in before:
            events.add(Event("ADDED", kind, name, value))
        elif (old := before[key]) != value:
            events.add(
                Event(
                    "MODIFIED", kind, name, (value - old, old - value) if node and kind != POLICY else value
                )
            )
    return events


class Position:
    """A stream's place in the model's history: a round, and that round's events that are still due.

    A state can recur, so there may be several candidates. Each event rules out those that do not expect it.
    """

    def __init__(self, model, node, kinds, snapshot, earliest):
        """``snapshot`` holds the initial events. It was requested in round ``earliest``."""
        self._model, self._node, self._kinds = model, node, kinds
        self.state = {}
        for event in snapshot:
            if event.type != "ADDED" or (event.kind, event.name) in self.state:
                raise Violation(f"a snapshot contains {event}")
            self._apply(event)
        self._candidates = set(self._locate(earliest))
        if not self._candidates:
            raise Violation(f"no state since round {earliest} equals the snapshot {self.state}")

    @property
    def round(self):
        return min(number for number, _ in self._candidates)

    def _locate(self, earliest):
        """Yield the rounds during which each Namespace had the snapshot's state."""
        for number in range(earliest, self._model.round + 1):
            explained, due = {}, set()
            for namespace in NAMESPACES:
                before, after = (
                    self._view(max(earliest, number - 1), namespace),
                    self._view(number, namespace),
                )
                seen = {key: self.state[key] for key in self.state.keys() & {*before, *after}}
                explained |= after if seen == after else before
                due |= events_between(seen, after, self._node)
            if explained == self.state:
                yield number, frozenset(due)

    def _view(self, number, namespace):
        view = self._model.rounds[number][namespace][self._node]
        return {key: value for key, value in view.items() if key[0] in self._kinds}

    def _advance(self, number, due):
        """Skip the rounds without further events."""
        while not due and number < self._model.round:
            number += 1
            for name in NAMESPACES:
                due |= events_between(self._view(number - 1, name), self._view(number, name), self._node)
        return number, due

    def is_current(self):
        return any(not self._advance(*candidate)[1] for candidate in self._candidates)

    def accept(self, event):
        expected = {self._advance(*candidate) for candidate in self._candidates}
        self._candidates = {
            (number, due - {event})
            for number, due in expected
            if event in due or self._is_last_patch(event, number, due)
        }
        if not self._candidates:
            raise Violation(f"got {event} but expected, by round, one of {expected}")
        self._apply(event)

    def _is_last_patch(self, event, number, due):
        """A Node may get an AddressGroup's new members just before it loses the group (invariant 3)."""
        key = event.kind, event.name
        return (
            (event.type, event.kind) == ("MODIFIED", ADDRESSES)
            and Event("DELETED", *key, None) in due
            and any(
                event in events_between(self.state, views[""], self._node)
                for views in self._model.rounds[number].values()
            )
        )

    def _apply(self, event):
        key = event.kind, event.name
        if event.type == "DELETED":
            del self.state[key]
        elif event.type == "MODIFIED" and self._node and event.kind != POLICY:
            self.state[key] = self.state[key] - event.value[1] | event.value[0]
        else:
            self.state[key] = event.value
        for (kind, uid), policy in self.state.items() if self._kinds == KINDS else ():
            if kind == POLICY and not {(APPLIED_TO, policy.target), (ADDRESSES, policy.source)} <= {
                *self.state
            }:
                raise Violation(f"after {event}, policy {uid} lacks a group")

    def copy(self):
        other = copy.copy(self)
        other.state = dict(self.state)
        return other

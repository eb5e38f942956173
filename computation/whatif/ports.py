"""Choose the ports on which two snapshots are compared."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from computation.reachability.comparing import Key, Ports
from computation.reachability.ends import Traffic, numbered
from computation.reachability.rules import EGRESS, INGRESS, Port, Rule
from computation.reading import PROTOCOLS
from computation.whatif.snapshot import ANY_PORT, Snapshot, declared_ports

LAST_PORT: Final = 65535


def declared(before: Snapshot, after: Snapshot) -> tuple[Ports, Ports]:
    """Return each Pod's declared ports before and after the change.

    A Pod that declares ports in only one snapshot is taken to listen on them in both."""
    old, new = ({key: declared_ports(pod) for key, pod in each.pods.items()} for each in (before, after))
    for key in old.keys() & new.keys():
        if old[key] == ANY_PORT:
            old[key] = new[key]
        elif new[key] == ANY_PORT:
            new[key] = old[key]
    return old, new


def boundaries(ports: Iterable[Port]) -> set[Traffic]:
    """Split the port numbers into ranges that the rules treat alike, and return each range's first port."""
    found = {Traffic(protocol, 1) for protocol in PROTOCOLS}
    for each in ports:
        if isinstance(each.port, int):
            beyond = min((each.end_port or each.port) + 1, LAST_PORT)
            found |= {Traffic(each.protocol, each.port), Traffic(each.protocol, beyond)}
    return found


def undeclared(before: Snapshot, after: Snapshot) -> Ports:
    """Return, for each Pod, the undeclared ports that the change may affect.

    These are the ports that changed rules name. For a Pod without declared ports, they are one port of each
    range that the rules involved tell apart."""
    ends = {key: (before.end(key), after.end(key)) for key in before.pods.keys() & after.pods.keys()}
    pairs = {key: (old, new) for key, (old, new) in ends.items() if old and new}
    moved = {group for old, new in pairs.values() for group in old.groups ^ new.groups}
    by_targets: dict[tuple[frozenset[str], frozenset[str]], list[Key]] = {}
    for key, (old, new) in pairs.items():
        by_targets.setdefault((old.targets, new.targets), []).append(key)

    def rules(way: str, targets: tuple[frozenset[str], frozenset[str]]) -> tuple[set[Rule], set[Rule]]:
        """Return the changed rules, and all rules."""
        old = set().union(*before.state.rules(way, targets[0]))
        new = set().union(*after.state.rules(way, targets[1]))
        return old ^ new | {rule for rule in new if not moved.isdisjoint(rule.groups)}, old | new

    egress = [rules(EGRESS, targets) for targets in by_targets]
    changed_egress = {rule for changed, _ in egress for rule in changed}
    named_egress = set(_ports(changed_egress))
    egress_ranges = boundaries(port for _, every in egress for port in _ports(every))
    found: dict[Key, tuple[Traffic, ...]] = {}
    for targets, pods in by_targets.items():
        changed, every = rules(INGRESS, targets)
        named = named_egress.union(_ports(changed))
        ranges = egress_ranges | boundaries(_ports(every)) if changed or changed_egress else set()
        in_named = {each for each in ranges if any(numbered(port, each) is not False for port in named)}
        for key in pods:
            own = declared_ports(after.pods[key])
            found[key] = tuple(sorted(ranges if own == ANY_PORT else in_named.difference(own)))
    return found


def _ports(rules: Iterable[Rule]) -> Iterator[Port]:
    return (port for rule in rules for port in rule.ports if isinstance(port.port, int))

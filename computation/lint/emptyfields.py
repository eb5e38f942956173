"""Find empty fields that make a rule match everything, where its author may expect it to match nothing.

A null is what a template leaves of a missing value. An empty list may also be a way to write "any".
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from computation.lint import specs
from computation.lint.findings import POLICY_TYPES, Check, FieldPath, Finding
from computation.reachability.snapshot import ObjectKey, Snapshot

_PEERS: Final = {"ingress": ("from", "sources"), "egress": ("to", "destinations")}
_PORT_LISTS: Final = ("ports", "protocols")


def empty_fields(snapshot: Snapshot, manifests: Mapping[ObjectKey, Mapping[str, Any]]) -> Iterator[Finding]:
    """Yield the fields that are empty in the stored policies, which may be newer than their manifests."""
    kinds = frozenset(POLICY_TYPES.values())
    for key, value in snapshot.objects.items():
        if key[0] in kinds and key not in snapshot.malformed:
            for path, rule in specs.rules(value.spec):
                for field, text, is_note in _in_rule(str(path[1]), rule, _at(manifests.get(key, {}), path)):
                    yield Finding(Check.EMPTY_FIELD, key, (*path, *field), text, is_note)


def _at(value: Any, path: FieldPath) -> Any:
    """Return a field of a manifest: None if it is null, and an empty mapping if it is absent."""
    for step in path:
        try:
            value = value[step]
        except (LookupError, TypeError):
            return {}
    return value


def _in_rule(section: str, rule: Any, written: Any) -> Iterator[tuple[FieldPath, str, bool]]:
    if getattr(rule, "to_services", None) is not None:
        return
    allows = getattr(rule, "action", "Allow") in ("Allow", "Accept")
    verb = "allows" if allows else "matches"
    name, noun = _PEERS[section]
    has_peers = bool(specs.field(rule, name))
    has_ports = any(specs.field(rule, each) for each in _PORT_LISTS)
    if written is None and not (has_peers or has_ports):
        yield (
            (),
            f"the rule is empty, so it {verb} everything: delete it, or write {{}} if you mean that",
            False,
        )
    unset = [] if has_peers else [(name, noun, has_ports)]
    unset += [] if has_ports else [(each, "ports", True) for each in _PORT_LISTS]
    for name, noun, may_be_intended in unset:
        value = _at(written, (name,))
        if value is None or value == [] or specs.field(rule, name) == ():
            text = (
                f"{name} is empty, so the rule {verb} all {noun}: list the {noun}, "
                f"delete the rule to match none, or omit {name} if you mean all"
            )
            yield (name,), text, value is not None and (may_be_intended or not allows)
    for path, protocol, port in specs.ports(rule):
        if port is None:
            null = next((path[:n] for n in range(2, len(path) + 1) if _at(written, path[:n]) is None), None)
            if null:
                name = null[-1] if isinstance(null[-1], str) else f"an entry of {null[0]}"
                remedy = "set a port, or write only the protocol if you mean all"
                yield null, f"{name} is empty, so the rule {verb} all {protocol} ports: {remedy}", False

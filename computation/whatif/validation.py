"""Find mistakes that the API server would reject and that would otherwise give a wrong comparison.

`computation.admission.manifests` adds the schemas and webhook rules of custom resources.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from typing import Any, Final

import msgspec
from msgspec import inspect

from apis.addresses import AddressError, parse_cidr
from apis.kubernetes.enforcement import PolicyMeta
from apis.kubernetes.networking import NetworkPolicy
from apis.labels import (
    LabelSelector,
    SelectorError,
    from_label_selector,
    problem_with_key,
    problem_with_value,
)
from computation.whatif.findings import fields

Document = dict[str, Any]

_type_info = cache(inspect.type_info)

NAMESPACE: Final = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
_NAME: Final = re.compile(r"[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?")
_PORT_NAME: Final = re.compile(r"(?=.{1,15}$)(?=.*[a-z])[a-z0-9]+(-[a-z0-9]+)*")
_TOP_LEVEL: Final = frozenset({"apiVersion", "kind", "metadata", "spec", "status"})
_METADATA: Final = frozenset({
    "name", "generateName", "namespace", "labels", "annotations", "uid", "resourceVersion", "generation",
    "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "ownerReferences", "finalizers",
    "managedFields", "selfLink",
})  # fmt: skip


def manifest_problems(document: Document) -> Iterator[str]:
    """Yield the errors in a manifest's top-level fields, metadata and labels, as phrases like "has ..."."""
    metadata = document["metadata"]
    unknown = [*document.keys() - _TOP_LEVEL, *(f"metadata.{each}" for each in metadata.keys() - _METADATA)]
    if unknown:
        yield f"has the unknown field {min(unknown)}: check its spelling and indentation"
    for field, pattern in (("name", _NAME), ("namespace", NAMESPACE)):
        value = metadata.get(field, "unset")
        if not isinstance(value, str) or not pattern.fullmatch(value):
            yield f"has the invalid {field} {value!r}: use a lowercase DNS name, and fill in placeholders"
    if not isinstance(metadata.get("annotations") or {}, dict):
        yield "has annotations that are not a mapping: correct them"
    yield from _label_problems([metadata, document.get("spec")])


def _label_problems(root: Any) -> Iterator[str]:
    pending = [root]
    while pending:
        value = pending.pop()
        if isinstance(value, list):
            pending += value
        elif isinstance(value, dict):
            pending += value.values()
            labels = value.get("labels") or value.get("matchLabels")
            for key, text in labels.items() if isinstance(labels, dict) else ():
                if not isinstance(text, str):
                    yield f"has the label {key} with a value that is not a string: write the value in quotes"
                elif problem := problem_with_key(key) or problem_with_value(text):
                    yield f"has an invalid label: {problem}"


def policy_problems(document: Document, value: Any) -> Iterator[str]:
    """Yield the errors in the spec of a policy or group, as phrases like "has ..."."""
    spec = document.get("spec") or {}
    for path in unknown_fields(spec, type(value.spec)):
        yield f"has the unknown field spec.{path}: correct it"
    if isinstance(value.metadata, PolicyMeta):
        yield from (f"is invalid: {problem}" for problem in value.metadata.misspellings)
    for name, items in fields(spec):
        if name == "ports":
            yield from (problem for port in items for problem in _port_problems(port))
        elif name.endswith("Selector"):
            try:
                from_label_selector(msgspec.convert(items, LabelSelector), name)
            except SelectorError as error:
                yield f"has an invalid {name}: {error}"
        elif name == "ipBlock" and isinstance(value, NetworkPolicy):
            yield from _block_problems(items)
        elif name in ("from", "to") and isinstance(value, NetworkPolicy):
            if not all(items):
                yield f"has an empty peer in {name}: write `podSelector: {{}}` for all Pods of the Namespace"
            if any("ipBlock" in peer and len(peer) > 1 for peer in items):
                yield "has a peer with both an ipBlock and a selector: make them two peers"


def _port_problems(entry: Document) -> Iterator[str]:
    port, end = entry.get("port"), entry.get("endPort")
    if isinstance(port, str) and port.isdigit():
        yield f'has the port "{port}" in quotes, which makes it an invalid name: remove the quotes'
    elif isinstance(port, str) and not _PORT_NAME.fullmatch(port):
        yield f"has the invalid port {port!r}: write a number or a port name; a range needs endPort"
    if end is not None and (not isinstance(port, int) or end < port):
        yield f"has the endPort {end}: set port to a number that is not greater"


def _block_problems(block: Document) -> Iterator[str]:
    try:
        outer = parse_cidr(block.get("cidr", "")).network
        for inner in (parse_cidr(each).network for each in block.get("except") or ()):
            if inner.network_address not in outer or inner.prefixlen <= outer.prefixlen:
                yield f"excepts {inner} from {outer}: name a smaller range within it"
    except AddressError as error:
        yield f"has an invalid ipBlock: {error}"


def unknown_fields(value: Any, struct: type[msgspec.Struct]) -> Iterator[str]:
    """Yield the paths of fields in a document that the struct, or one inside it, does not know."""
    yield from _unknown_in(value, _type_info(struct), "")


def _unknown_in(value: Any, kind: inspect.Type, path: str) -> Iterator[str]:
    if isinstance(kind, inspect.UnionType):
        for each in kind.types:
            if isinstance(each, inspect.StructType | inspect.VarTupleType):
                yield from _unknown_in(value, each, path)
    elif isinstance(kind, inspect.VarTupleType) and isinstance(value, list):
        for number, item in enumerate(value):
            yield from _unknown_in(item, kind.item_type, f"{path}[{number}]")
    elif isinstance(kind, inspect.StructType) and isinstance(value, dict):
        fields = {field.encode_name: field.type for field in kind.fields}
        for name, item in value.items():
            below = f"{path}.{name}" if path else name
            if name in fields:
                yield from _unknown_in(item, fields[name], below)
            else:
                yield below

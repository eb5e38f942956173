"""Invent the objects that no manifest shows: those that a report names, and those that selectors suggest."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from random import Random

from tests.computation.differences.changes import (
    ACCOUNTS,
    LABELS,
    NAME_LABEL,
    NAMESPACE_LABELS,
    manifest,
)
from tests.computation.differences.verdicts import TrafficOracle
from tests.computation.meanings import SERVICE_ACCOUNT, Manifest
from tests.computation.native_oracle import Selection
from tests.e2e.policysets import NAMESPACES

CANDIDATES = 150
PER_SELECTOR = 3


def is_invented(name: str) -> bool:
    return name.startswith("{")


def _namespace(name: str, labels: dict[str, str]) -> Manifest:
    return manifest("v1", "Namespace", "", {}) | {
        "metadata": {"name": name, "labels": {NAME_LABEL: name, **labels}}
    }


def _object(random: Random, kind: str, namespace: str, name: str, labels: dict[str, str]) -> Manifest:
    account = labels.pop("serviceAccount", "other")
    ports = [
        {
            "name": port,
            "protocol": protocol,
            "containerPort": (number := random.choice([80, 83])),
            "port": number,
        }
        for port, protocol in (("serve", "TCP"), ("serve-udp", "UDP"))
        if random.random() < 0.7
    ]
    fields = {
        "Pod": {"spec": {"serviceAccountName": account, "containers": [{"ports": ports}]}},
        "ExternalEntity": {"spec": {"externalNode": "vm", "ports": ports}},
        "Node": {"status": {"addresses": []}},
    }
    return {
        "kind": kind,
        "metadata": {"namespace": namespace, "name": name, "labels": labels},
        **fields[kind],
    }


def _some(random: Random, labels: dict[str, list[str]]) -> dict[str, str]:
    return {key: random.choice(values) for key, values in labels.items() if random.random() < 0.7}


def plain_namespaces(text: str) -> str:
    """Replace each Namespace that is written as its labels with its name, if that is among them."""
    return re.sub(rf'\{{[^{{}}"]*{NAME_LABEL}=(\w+)[^{{}}"]*\}}', r"\1", text)


def _unmatched(known: TrafficOracle) -> list[Selection]:
    groups = (group for each in known.compiled for group in each.targets + each.peers)
    return [part for group in groups for part in group.parts if not any(known.selected(part))]


def required_names(states: Iterable[list[Manifest]]) -> Iterator[str]:
    """Yield the stand-ins for plain selectors that match no Pod, so that a report cannot omit them."""
    for each in (selection for objects in states for selection in _unmatched(TrafficOracle(objects))):
        if each.home in NAMESPACES and each.namespaces is None and list(each.pods or ()) == ["matchLabels"]:
            labels = ",".join(map("=".join, sorted(each.pods["matchLabels"].items())))
            yield f"{each.home}/{{{labels}}}".replace(SERVICE_ACCOUNT, "serviceAccount")


def named(names: Iterable[str], random: Random, more_labels: bool) -> Iterator[Manifest]:
    """Yield an object for each name such as ``x/{role=guest}``, and its Namespace if that is new."""

    def labels(text: str, choices: dict[str, list[str]]) -> dict[str, str]:
        more = _some(random, choices) if more_labels else {}
        pairs = re.findall(r"([^{,]+)=([^,}]*)", text)
        return more | {key: more.get(key, "other") if value == "*" else value for key, value in pairs}

    for text in sorted(set(names)):
        if found := re.fullmatch(r"(node/|externalentity/|)(?:(\{.*\}|\w+)/)?(\{.*\})", text):
            prefix, home, name = found.groups("")
            kind = {"": "Pod", "node/": "Node", "externalentity/": "ExternalEntity"}[prefix]
            yield _object(
                random, kind, plain_namespaces(home), name, labels(name, LABELS) if text != "{}/{}" else {}
            )
            if home not in ("", *NAMESPACES):
                yield _namespace(
                    plain_namespaces(home), labels(home, NAMESPACE_LABELS) if home != "{}" else {}
                )


def for_unmatched_selectors(states: Iterable[list[Manifest]], random: Random) -> Iterator[Manifest]:
    """Yield Pods with random labels that match a selector which matches no known Pod, and new Namespaces."""
    homes = ["w", "new-1", "new-2", "new-3"]
    namespaces = [_namespace(name, _some(random, NAMESPACE_LABELS)) for name in homes]
    yield from namespaces
    choices = LABELS | {"serviceAccount": ACCOUNTS}
    pods = [
        _object(random, "Pod", random.choice([*homes, *NAMESPACES]), f"{{{number}}}", _some(random, choices))
        for number in range(CANDIDATES)
    ]
    for objects in states:
        known = TrafficOracle(objects)
        candidates = TrafficOracle([*known.namespaces.values(), *namespaces, *pods])
        for selection in _unmatched(known):
            for each in list(candidates.selected(selection))[:PER_SELECTOR]:
                yield candidates.pods[each.target[:2]]

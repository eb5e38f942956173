"""Group a Namespace's Pods into workloads, and choose a selector for each.

A selector starts from the immutable ``spec.selector`` of the Pods' owner, or else from their identifying
labels. Every further requirement could break with a release, so one is added only to exclude a known Pod.
"""

from __future__ import annotations

import hashlib
import re
from collections import defaultdict
from collections.abc import Iterable
from functools import cache
from typing import Final, NamedTuple

from antctl.flows.cluster import Labels, Object, labels_of
from antctl.flows.labels import NAMING, PASSING, identifying_labels, stable_labels
from apis.flow.workloads import workload_name

__all__ = ["NAMING", "PASSING", "Workload", "Workloads"]

_JOB_NAME: Final = "job-name"
_GENERATED_PREFIX: Final = 58  # the API server truncates generateName to this length

_Pairs = tuple[tuple[str, str], ...]


class Workload(NamedTuple):
    """The Pods that have ``labels`` and meet ``expressions``: keys, each with Exists or DoesNotExist."""

    namespace: str
    labels: _Pairs
    expressions: _Pairs = ()

    @classmethod
    def of(cls, namespace: str, labels: Labels) -> Workload:
        return cls(namespace, tuple(sorted(item for item in labels.items() if item[0] not in PASSING)))

    @property
    def name(self) -> str:
        """A name that depends only on the labels, so that a later suggestion replaces its policy."""
        labels = dict(self.labels)
        word = next((labels[key] for key in NAMING if key in labels), "")
        stem = re.sub(r"[^a-z0-9]+", "-", word.lower()).strip("-") or "pods"
        return f"{stem}-{hashlib.sha256(repr(self.labels).encode()).hexdigest()[:6]}"

    def selector(self, neighbours: Iterable[Workload] = ()) -> Object:
        """Return the label selector, narrowed to exclude ``neighbours``."""
        labels = dict(self.labels)
        narrowed = _narrow(self, [labels], labels, [dict(each.labels) for each in neighbours])
        made: Object = {"matchLabels": labels} if labels else {}
        if narrowed.expressions:
            made["matchExpressions"] = [{"key": key, "operator": op} for key, op in narrowed.expressions]
        return made

    def __str__(self) -> str:
        terms = [f"{key}={value}" for key, value in self.labels]
        terms += [key if operator == "Exists" else f"!{key}" for key, operator in self.expressions]
        return f"{self.namespace}/{{{','.join(terms)}}}"

    def selects(self, labels: Labels) -> bool:
        return all(labels.get(key) == value for key, value in self.labels) and all(
            (key in labels) == (operator == "Exists") for key, operator in self.expressions
        )


class Workloads:
    """The workloads of one Namespace. ``pods`` has the names and labels of its present and past Pods.

    Owners are matched by name and selector, because a flow record has no owner references.
    """

    def __init__(
        self, namespace: str, pods: Iterable[tuple[str, Labels]], owners: Iterable[Object] = ()
    ) -> None:
        self._namespace = namespace
        self._owners: dict[str, Object] = {each["metadata"]["name"]: each["spec"] for each in owners}
        self._members: dict[tuple[str, Workload], list[Labels]] = defaultdict(list)
        self._narrowed = cache(self._exclude_others)
        for name, spec in self._owners.items():  # also those that are scaled to zero
            self._add(name, _template_labels(spec))
        for name, labels in pods:
            self._add(self.owner_name(name, labels), labels)

    def find(self, pod: str, labels: Labels) -> Workload | None:
        """Return the Pod's workload, or None if no stable label identifies it."""
        owner, base = self._add(self.owner_name(pod, labels), labels)
        return self._narrowed(owner, base) if base.labels else None

    def owner_name(self, pod: str, labels: Labels) -> str:
        """Return the name that a Pod has in common with its replicas and with other runs of its CronJob."""
        if _JOB_NAME in labels:
            return re.sub(r"-\d{8,}$", "", labels[_JOB_NAME])
        if len(pod) > _GENERATED_PREFIX:
            owners = [each for each in self._owners if pod.startswith(f"{each}-"[:_GENERATED_PREFIX])]
            if owners := [each for each in owners if self._owner_selector(each, labels)]:
                return max(owners, key=len)
        if re.search(r"-\d{1,4}$", pod) and PASSING.isdisjoint(labels):  # numbered, but not by a controller
            return pod
        return workload_name(pod)

    def _owner_selector(self, owner: str, labels: Labels) -> Labels:
        selector: Labels = self._owners.get(owner, {}).get("selector", {}).get("matchLabels") or {}
        selector = {key: value for key, value in selector.items() if key not in PASSING}
        return selector if selector.items() <= labels.items() and _JOB_NAME not in labels else {}

    def _add(self, owner: str, labels: Labels) -> tuple[str, Workload]:
        base = Workload.of(self._namespace, self._owner_selector(owner, labels) or identifying_labels(labels))
        key = f"job/{owner}" if _JOB_NAME in labels else owner, base
        if labels not in self._members[key]:
            self._members[key].append(labels)
        return key

    def _exclude_others(self, owner: str, base: Workload) -> Workload:
        own = self._members[owner, base]
        common = {
            key: value
            for key, value in stable_labels(own[0]).items()
            if all(each.get(key) == value for each in own)
        }
        others = [
            stable_labels(labels) | dict(base.labels + other.labels) | _job_marker(labels)
            for (name, other), members in self._members.items()
            if (name, other) != (owner, base)
            for labels in members
            if base.selects(labels)
        ]
        return _narrow(base, own, common, sorted(others, key=lambda labels: sorted(labels.items())))


def _narrow(workload: Workload, own: list[Labels], common: Labels, others: Iterable[Labels]) -> Workload:
    """Add a requirement for each of the other Pods that still matches, if all ``own`` Pods can meet one."""
    for other in others:
        if not workload.selects(other):
            continue
        labels, expressions = set(workload.labels), set(workload.expressions)
        if differing := common.items() - other.items():
            labels.add(min(differing & identifying_labels(common).items() or differing))
        elif absent := set(other).difference(*own):
            expressions.add((_JOB_NAME if _JOB_NAME in absent else min(absent), "DoesNotExist"))
        elif _JOB_NAME in own[0] and _JOB_NAME not in other:
            expressions.add((_JOB_NAME, "Exists"))
        workload = Workload(workload.namespace, tuple(sorted(labels)), tuple(sorted(expressions)))
    return workload


def _job_marker(labels: Labels) -> Labels:
    """Return the label of a Job's Pod whose presence is stable, though its value is not."""
    return {_JOB_NAME: ""} if _JOB_NAME in labels else {}


def _template_labels(spec: Object) -> Labels:
    return labels_of({"metadata": {}} | spec.get("template", {}))

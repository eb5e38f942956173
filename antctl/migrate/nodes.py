"""The Nodes of a migration: their stages, their cordons, and the marks of those that are halfway."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from antctl.errors import CommandError
from antctl.install.addresses import collapse
from antctl.kube.client import Kube, Object, abbreviate, annotation, name_of
from antctl.kube.pods import is_unreachable
from antctl.migrate import readiness
from antctl.status.migration import stage_of
from apis.antrea.migration import LABEL, Stage

_CORDONED = "node.antrea.io/migration-cordon"  # an annotation: the cordon is antctl's, so antctl removes it
_PROTECTED = "node.antrea.io/migration-annotations"  # the earlier values of _KEEP_NODE, as JSON
# Autoscalers delete a Node that is empty or not ready, unless it has these annotations.
_KEEP_NODE = ("cluster-autoscaler.kubernetes.io/scale-down-disabled", "karpenter.sh/do-not-disrupt")
_SETTLED = ("", Stage.MOVED)


class Nodes:
    """A copy of the Linux Nodes that includes this run's own changes."""

    def __init__(self, kube: Kube) -> None:
        self._kube = kube
        self.by_name: dict[str, Object] = {}
        self.refresh()

    def refresh(self) -> None:
        self.by_name = {name_of(node): node for node in self._kube.linux_nodes()}
        if invalid := sorted(self.by_name.keys() - self.at("", *Stage)):
            raise CommandError(
                f"the label {LABEL} of {abbreviate(invalid)} is not antctl's: undo your change of it"
            )

    def reread(self, names: Iterable[str]) -> list[str]:
        """Update the copies of some Nodes, and return the names of those that still exist."""
        for name in (names := list(names)):
            if node := self._kube.get(f"/api/v1/nodes/{name}"):
                self.by_name[name] = node
            else:
                del self.by_name[name]
        return [name for name in names if name in self.by_name]

    def reachable(self) -> list[str]:
        return [name for name, node in self.by_name.items() if not is_unreachable(node)]

    def at(self, *stages: str, among: Iterable[str] | None = None) -> list[str]:
        """Return the names of the Nodes in these stages. The stage of an untouched Node is empty."""
        names = self.by_name if among is None else filter(self.by_name.__contains__, among)
        return [name for name in names if stage_of(self.by_name[name]) in stages]

    def in_transit(self) -> list[str]:
        return self.at(*(stage for stage in Stage if stage is not Stage.MOVED))

    def patch(self, names: Iterable[str], patch: Object) -> None:
        for name in names:
            self.by_name[name] = self._kube.patch(f"/api/v1/nodes/{name}", patch)

    def enter(self, names: Iterable[str], stage: Stage | None) -> None:
        """While a Node is halfway, it is protected from autoscalers and lists the Pods that were Ready."""
        names, is_settled = list(names), (stage or "") in _SETTLED
        leaving = [] if is_settled else self.at(*_SETTLED, among=names)
        ready = readiness.snapshot(self._kube, leaving)
        for name in names:
            node, marks = self.by_name[name], {}
            if is_settled:
                marks = _removal_of_marks(node)
            elif name in ready:
                marks = _protection(node) | {readiness.ANNOTATION: ready[name]}
            self.patch([name], {"metadata": {"labels": {LABEL: stage}, "annotations": marks}})

    def annotate(self, names: Iterable[str], annotations: Object) -> None:
        self.patch(names, {"metadata": {"annotations": annotations}})

    def cordon(self, name: str) -> None:
        if not self._kube.get(f"/api/v1/nodes/{name}").get("spec", {}).get("unschedulable"):
            self.patch(
                [name], {"metadata": {"annotations": {_CORDONED: "true"}}, "spec": {"unschedulable": True}}
            )

    def uncordon(self, names: Iterable[str]) -> None:
        cordoned = [name for name in names if annotation(self.by_name[name], _CORDONED)]
        self.patch(
            cordoned, {"metadata": {"annotations": {_CORDONED: None}}, "spec": {"unschedulable": None}}
        )

    def pod_ranges(self) -> list[str]:
        """Return the Nodes' Pod CIDRs, with adjacent ones joined."""
        return collapse(cidr for node in self.by_name.values() for cidr in node["spec"].get("podCIDRs", ()))


def _earlier_values(node: Object) -> dict[str, str | None]:
    """Return the user's values of the autoscalers' annotations, with None for those that were absent."""
    try:
        values = msgspec.json.decode(annotation(node, _PROTECTED), type=dict[str, str | None])
    except msgspec.DecodeError:  # antctl has not changed them
        values = node["metadata"].get("annotations") or {}
    return {key: values.get(key) for key in _KEEP_NODE}


def _protection(node: Object) -> Object:
    return dict.fromkeys(_KEEP_NODE, "true") | {
        _PROTECTED: msgspec.json.encode(_earlier_values(node)).decode()
    }


def _removal_of_marks(node: Object) -> Object:
    earlier = _earlier_values(node) if annotation(node, _PROTECTED) else {}
    return earlier | dict.fromkeys([_PROTECTED, readiness.ANNOTATION])

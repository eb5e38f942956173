"""Predict whether a cluster would reject a policy, group or Tier, or would ignore a part of it.

Every feature gate counts as enabled. Limits, permissions and references to missing objects are not checked.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from typing import Any, NamedTuple

import msgspec

from apis.antrea.groups import Group
from apis.antrea.policies import AntreaPolicy
from apis.antrea.tiers import BUILT_IN, Tier
from apis.gojson import GoJSONError, unmarshal
from apis.kubernetes.clusterpolicies import ClusterPolicy
from apis.kubernetes.networking import NetworkPolicy
from apis.validation.policies import schema_error
from computation.admission.groups import GroupSpec, group_refusal
from computation.admission.objects import NetworkPolicySpec
from computation.admission.policies import policy_refusal, rule_name
from computation.admission.tiers import priority_refusal
from computation.native.clusterwide import ClusterReader
from computation.native.groups import read_group
from computation.native.reading import Reader
from computation.reading import SelectorCache, encoded_block

Document = dict[str, Any]


class Problem(NamedTuple):
    """A phrase that follows the object's name, and the path of the field if the check reports one."""

    message: str
    field: str = ""


class Admission:
    """Checks objects, each given as a document and its struct. ``objects`` are the structs that coexist."""

    def __init__(self, objects: Iterable[Any]) -> None:
        self._tiers = dict(BUILT_IN)
        self._children: dict[tuple[str, str], tuple[str, ...]] = {}
        for each in objects:
            if isinstance(each, Tier):
                self._tiers[each.metadata.name] = each.spec.priority
            elif isinstance(each, Group):
                self._children[each.metadata.namespace, each.metadata.name] = each.spec.child_groups or ()
        self._parents = Counter(
            (key[0], child) for key, names in self._children.items() for child in set(names)
        )

    def problem(self, document: Document, value: Any) -> Problem | None:
        """Return the object's first problem."""
        if isinstance(value, AntreaPolicy | ClusterPolicy | Group | Tier):
            if error := schema_error(document):
                return Problem(
                    f"would be rejected: {str(error).removeprefix('<nil>: ')}", _field_in(str(error))
                )
            if refusal := self.refusal(document.get("spec", {}), value):
                return Problem(f"would be rejected: {refusal}")
        for warning in _ignored_fields(value):
            return Problem(f"would not be enforced as written: {warning}", _field_in(warning))
        return None

    def refusal(self, spec: Document, value: Any) -> str | None:
        """Return the webhook's error if the object had this spec."""
        name, raw = value.metadata.name, msgspec.json.encode(spec)
        try:
            if isinstance(value, AntreaPolicy):
                return policy_refusal(_with_rule_names(unmarshal(raw, NetworkPolicySpec)), layer7=True)
            if isinstance(value, Group):
                return group_refusal(
                    "Group" if value.metadata.namespace else "ClusterGroup",
                    (value.metadata.namespace, name),
                    unmarshal(raw, GroupSpec),
                    lambda key: self._children.get(key, ()),
                    lambda key: self._parents[key],
                )
        except GoJSONError as error:
            return str(error)
        if isinstance(value, Tier) and "priority" in spec:
            taken = {priority for other, priority in self._tiers.items() if other != name}
            return priority_refusal(name, spec["priority"], taken)
        return None


def _with_rule_names(spec: NetworkPolicySpec) -> NetworkPolicySpec:
    for direction, rules in (("ingress", spec.ingress), ("egress", spec.egress)):
        for rule in rules or ():
            rule.name = rule.name or rule_name(direction, rule)
    return spec


def _field_in(message: str) -> str:
    found = re.search(r"\bspec[\w.\[\]]*", message)
    return found[0] if found else "spec"


def _ignored_fields(value: Any) -> list[str]:
    """Return the computation's warnings about the object, without its name."""
    warnings: list[str] = []
    if isinstance(value, AntreaPolicy):
        Reader(warnings.append).read_closed(value)
    elif isinstance(value, ClusterPolicy):
        ClusterReader(warnings.append).read_closed(value)
    elif isinstance(value, Group):
        read_group(value, SelectorCache(), warnings.append)
    elif isinstance(value, NetworkPolicy):  # only its IP blocks, because translating all of it is slow
        sides = [(f"ingress[{at}].from", rule.peers) for at, rule in enumerate(value.spec.ingress or ())]
        sides += [(f"egress[{at}].to", rule.peers) for at, rule in enumerate(value.spec.egress or ())]
        for side, peers in sides:
            for at, peer in enumerate(peers or ()):
                if peer.ip_block is not None:
                    encoded_block(value, f"spec.{side}[{at}].ipBlock", peer.ip_block, warnings.append)
    return [each.partition(": ")[2] for each in warnings]

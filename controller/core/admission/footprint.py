"""Measure how much of the shared resources a Namespace's policies and Groups take."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from apis.antrea.groups import GroupSpec
from apis.antrea.policies import PolicySpec
from apis.antrea.tiers import tier_name
from apis.kubernetes.networking import IPBlock

RANGE = 10  # entries that a port range or an `except` counts as: each needs several flows

# Counts by kind and identity, such as ("fqdn", "example.com"). Footprints can be added and subtracted.
Footprint = Counter[tuple[str, object]]
RULES, ENTRIES, LAYER7 = ("rules", None), ("entries", None), ("layer7", None)


class GroupSize(NamedTuple):
    entries: int = 0
    children: tuple[str, ...] = ()

    @classmethod
    def of(cls, spec: GroupSpec) -> GroupSize:
        children = spec.child_groups or ()
        return cls(_block_entries(spec.ip_blocks or ()) + len(children), children)


class Totals(NamedTuple):
    """The amounts of each limited resource that policies use. Field names match ``NamespaceLimits``."""

    rules: int
    entries: int
    baseline_priorities: int
    layer7_rules: int
    fqdn_names: int


def footprint(spec: PolicySpec) -> Footprint:
    found = Footprint()
    baseline = tier_name(spec.tier) == "baseline"
    for direction, rules in (("ingress", spec.ingress), ("egress", spec.egress)):
        for index, rule in enumerate(rules or ()):
            lists = (rule.applied_to or spec.applied_to, rule.to_services, rule.protocols, rule.layer7)
            entries = sum(len(each) for each in lists if each)
            for port in rule.ports or ():
                entries += (RANGE if port.end_port else 1) * (RANGE if port.source_end_port else 1)
            for peer in (*(rule.from_ or ()), *(rule.to or ())):
                entries += _block_entries((peer.ip_block,)) if peer.ip_block else 1
                if peer.fqdn:
                    found["fqdn", peer.fqdn.lower()] += 1
                if peer.group:
                    found["group", peer.group] += 1
            found[RULES] += 1
            found[ENTRIES] += entries
            if rule.layer7:
                found[LAYER7] += 1
            if baseline:
                found[direction, (spec.priority, index)] += 1
    return found


def totals(used: Footprint, groups: Mapping[str, GroupSize]) -> Totals:
    """Total the policies' use of limited resources. A Group's CIDRs count once for each rule that
    names it.
    """
    entries, distinct = used[ENTRIES], Counter[str]()
    for (kind, name), count in used.items():
        distinct[kind] += 1
        if kind == "group" and (group := groups.get(str(name))):
            children = sum(groups[child].entries for child in group.children if child in groups)
            entries += count * (group.entries + children)
    priorities = max(distinct["ingress"], distinct["egress"])
    return Totals(used[RULES], entries, priorities, used[LAYER7], distinct["fqdn"])


def _block_entries(blocks: Iterable[IPBlock]) -> int:
    return sum(1 + RANGE * len(block.except_ or ()) for block in blocks)

"""Policies for machines outside of the cluster: those of the manual, generated ones, and what they mean."""

from __future__ import annotations

import random
import re
from collections.abc import Iterator, Sequence
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any, NamedTuple

from tests.e2e.nativeverdicts import TIERS

Manifest = dict[str, Any]

MANUAL = Path(__file__).parents[2] / "docs" / "tasks/external-nodes.md"
NAMESPACE = "vm-ns"
PORTS = (("TCP", 80), ("TCP", 5432), ("UDP", 80))
GROUPS = {"vm-1": {"name": "vm-1"}, "vm-2": {"name": "vm-2"}, "machines": {}}


def documented(heading: str, language: str) -> list[str]:
    """The code blocks of a section of the manual."""
    section = MANUAL.read_text().split(f"\n## {heading}\n")[1].partition("\n## ")[0]
    return re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL)


class Host(NamedTuple):
    name: str
    netns: str
    addresses: tuple[str, ...]  # IPv4, IPv6


def manifest(kind: str, name: str, spec: Manifest) -> Manifest:
    metadata = {"name": name, **({"namespace": NAMESPACE} if kind == "NetworkPolicy" else {})}
    return {"apiVersion": "crd.antrea.io/v1beta1", "kind": kind, "metadata": metadata, "spec": spec}


def selecting(group: str) -> Manifest:
    return {"externalEntitySelector": {"matchLabels": GROUPS[group]}}


def generate(seed: int, hosts: Sequence[Host]) -> Iterator[Manifest]:
    """Two policies of each kind. There has to be a ClusterGroup for each of ``GROUPS``."""
    chance = random.Random(seed)

    def machines(kind: str) -> list[Manifest]:
        group = chance.choice(list(GROUPS))
        return [selecting(group) if kind == "NetworkPolicy" else {"group": group}]

    def rule(kind: str, tier: str, side: str, number: int) -> Manifest:
        actions = ["Allow", "Drop", "Reject", *([] if tier == "baseline" else ["Pass"])]
        cidrs = [str(ip_network(address)) for host in hosts for address in host.addresses]
        blocks = [{"ipBlock": {"cidr": cidr}} for cidr in chance.sample(cidrs, 3)]
        ports = chance.sample(PORTS, chance.choice((0, 1, 1, 2)))
        return {
            "name": f"{side}-{number}",
            "action": chance.choice(actions),
            side: chance.choice([[], blocks, machines(kind), machines(kind)]),
            "ports": [{"protocol": protocol, "port": port} for protocol, port in ports],
        }

    for number, priority in enumerate(chance.sample(range(1, 10), 4)):
        kind = ("NetworkPolicy", "ClusterNetworkPolicy")[number % 2]
        tier = chance.choice(("securityops", "application", "baseline"))
        spec = {"tier": tier, "priority": priority, "appliedTo": machines(kind)}
        for direction, side in (("ingress", "from"), ("egress", "to")):
            spec[direction] = [rule(kind, tier, side, each) for each in range(chance.randint(1, 2))]
        yield manifest(kind, f"set-{seed}-{number}", spec)


def action(
    policies: Sequence[Manifest], source: Host, target: Host, family: int, protocol: str, port: int
) -> str:
    """Allow, Drop or Reject, from the specs alone. ``family``: the index of the addresses."""

    def means(entry: Manifest, host: Host) -> bool:
        if "ipBlock" in entry:
            return ip_address(host.addresses[family]) in ip_network(entry["ipBlock"]["cidr"])
        labels = (
            GROUPS[entry["group"]] if "group" in entry else entry["externalEntitySelector"]["matchLabels"]
        )
        return host.name.startswith("vm-") and labels.get("name", host.name) == host.name

    specs = sorted((each["spec"] for each in policies), key=lambda s: (TIERS[s["tier"]], s["priority"]))
    for direction, side, subject, other in (
        ("egress", "to", source, target),
        ("ingress", "from", target, source),
    ):
        for baseline in (False, True):
            matching = (
                rule["action"]
                for spec in specs
                if (spec["tier"] == "baseline") is baseline and means(spec["appliedTo"][0], subject)
                for rule in spec[direction]
                if not rule[side] or any(means(peer, other) for peer in rule[side])
                if not rule["ports"] or {"protocol": protocol, "port": port} in rule["ports"]
            )
            first: str = next(matching, "Pass")
            if first == "Allow":
                break
            if first != "Pass":
                return first
    return "Allow"

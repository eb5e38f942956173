"""Extend `Oracle` to every kind of end and of traffic. Like it, this imports nothing of the product."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from fnmatch import fnmatchcase
from functools import cache
from ipaddress import ip_network
from typing import Any, NamedTuple

from tests.computation.differences.connections import (
    ENTITY,
    EVERYTHING,
    NODE,
    OUTSIDE,
    POD,
    End,
    traffic_where,
)
from tests.computation.meanings import Manifest, entity_ports, matches, named_ports
from tests.computation.native_oracle import Compiled, Selection, chosen
from tests.computation.native_verdicts import BASELINE, cidr_text
from tests.computation.oracle import Oracle
from tests.e2e.policysets import is_staged


class Rule(NamedTuple):
    order: tuple[float, ...]  # empty in a Kubernetes policy
    document: Manifest
    peer: Manifest
    subjects: set[tuple[str, ...]]  # kind, Namespace, name
    selected: set[tuple[str, ...]]  # the same; for a Node, also the address
    blocks: list[list[Any]]  # a network, and its exceptions


class TrafficOracle(Oracle):
    """The allowed traffic between any two ends. The objects must not change, because results are cached."""

    def __init__(self, manifests: Iterable[Manifest]) -> None:
        super().__init__(each for each in manifests if not is_staged(each))
        self.compiled = [*self.native(), *map(self._compiled, self.network_policies.values())]
        self._rules: dict[tuple[str, ...], list[Rule]] = {}
        for rule in sorted(
            (rule for each in self.compiled for rule in self._read(each)), key=lambda r: r.order
        ):
            for subject in rule.subjects:
                if _is_supported(rule, subject[0]):
                    self._rules.setdefault((rule.document["direction"], *subject), []).append(rule)

    @property
    def names_ipv6(self) -> bool:
        blocks = (block for rules in self._rules.values() for rule in rules for block in rule.blocks)
        return any(each.version == 6 and each.prefixlen for block in blocks for each in block)

    def manifest(self, end: End) -> Manifest | None:
        if end.kind == NODE:
            return self.nodes.get(end.name)
        return (self.pods if end.kind == POD else self.entities).get((end.namespace, end.name))

    def ports(self, end: End) -> tuple[tuple[int, str, str], ...]:
        manifest = self.manifest(end)
        if manifest is None or end.kind == NODE:
            return ()
        return (named_ports if end.kind == POD else entity_ports)(manifest)

    def is_endpoint(self, end: End, service: str) -> bool:
        """A Service without a selector leads to outside hosts."""
        namespace, name = service.split("/")
        selector = self.services[namespace, name]["spec"].get("selector")
        if not selector:
            return end.kind == OUTSIDE
        pod = self.manifest(end) if end[:2] == (POD, namespace) else None
        return pod is not None and matches({"matchLabels": selector}, pod["metadata"]["labels"])

    def admitted(self, direction: str, subject: End, peer: End) -> int:
        """Return the traffic with a peer that the subject's own rules allow. Its address does not matter."""
        if subject.kind != OUTSIDE and self.manifest(subject) is None:
            return 0
        allowed = denied = passed = 0
        rules = self._rules.get((direction, *subject[:3]), ())
        kubernetes = [rule for rule in rules if not rule.order]
        for rule in rules[len(kubernetes) :]:
            baseline = rule.order[0] >= BASELINE
            if baseline and kubernetes:
                break
            traffic = self._matched(rule, subject, peer) & ~(allowed | denied | (0 if baseline else passed))
            action = rule.document["action"]
            if action == "Pass" and not baseline:
                passed |= traffic
            else:
                accepted = _requests(rule.document) if action in ("Allow", "Pass") else 0
                allowed |= traffic & accepted
                denied |= traffic & ~accepted
        for rule in kubernetes:
            allowed |= self._matched(rule, subject, peer)
        return (allowed if kubernetes else EVERYTHING) & ~denied

    def _matched(self, rule: Rule, subject: End, peer: End) -> int:
        selected = peer[:3] in rule.selected or (
            peer.kind == NODE and (*peer[:3], str(peer.address)) in rule.selected
        )
        if not (selected or self._is_addressed(rule, peer)):
            return 0
        found = 0 if "services" in rule.document else EVERYTHING
        for entry in rule.document.get("services", ()):
            if not isinstance(entry.get("port"), str):
                found |= _traffic(**entry)
            elif rule.document["direction"] == "In" or selected:  # an address has no named ports
                destination = subject if rule.document["direction"] == "In" else peer
                for number, name, protocol in self.ports(destination):
                    if name == entry["port"] and entry.get("protocol", protocol) == protocol:
                        found |= _traffic(**{**entry, "protocol": protocol, "port": number})
        return found

    def _is_addressed(self, rule: Rule, peer: End) -> bool:
        for network, *exceptions in rule.blocks:
            if peer.address in network and not any(peer.address in each for each in exceptions):
                return True
        if peer.domain:
            return any(fnmatchcase(peer.domain, each.lower()) for each in rule.peer.get("fqdns", ()))
        services = ["{namespace}/{name}".format(**each) for each in rule.peer.get("toServices", ())]
        return peer.service in services and self.is_endpoint(peer, peer.service)

    def _compiled(self, policy: Manifest) -> Compiled:
        home = policy["metadata"]["namespace"]
        peers = [chosen(Selection(home, *each)) for each in self._peer_selectors(policy)]
        subjects = chosen(Selection(home, policy["spec"]["podSelector"]))
        return Compiled(dict(self._document(policy)), [subjects], peers)

    def _read(self, compiled: Compiled) -> Iterator[Rule]:
        policy = compiled.document
        for rule in policy.get("rules", ()):
            peer = rule["from"] or rule["to"]
            applied_to = rule.get("appliedToGroups") or policy.get("appliedToGroups", ())
            subjects: set[tuple[str, ...]] = {
                (each.target.kind, *each.target[:2])
                for each in self._members(compiled.targets, applied_to)
                if each.target and (each.node or each.target.kind != ENTITY)  # only an agent enforces rules
            }
            selected: set[tuple[str, ...]] = set()
            for each in self._members(compiled.peers, peer.get("addressGroups", ())):
                if member := each.address or each.target:
                    key = (member.kind, *member[:2])
                    selected.update([(*key, ip) for ip in member.ips if member.kind == NODE] or [key])
            blocks = [
                [ip_network(cidr_text(each)) for each in (block["cidr"], *block.get("except", ()))]
                for block in peer.get("ipBlocks", ())
            ]
            tier = policy.get("tierPriority")
            order = (tier, policy["priority"], rule.get("priority", 0)) if tier else ()
            yield Rule(order, rule, peer, subjects, selected, blocks)

    def _members(self, groups: Iterable[Any], names: Iterable[str]) -> Iterator[Any]:
        for group in {each.name: each for each in groups if each.name in names}.values():
            for part in group.parts:
                yield from self.selected(part)


def _is_supported(rule: Rule, kind: str) -> bool:
    """See "Supported rules" in docs/tasks/node-policies.md. Layer 7 rules apply only to Pods."""
    if kind != POD and "l7Protocols" in rule.document:
        return False
    named = any(isinstance(each.get("port"), str) for each in rule.document.get("services", ()))
    by_name = rule.peer.keys() & {"fqdns", "toServices"}
    return kind != NODE or not (named or by_name or rule.document["action"] == "Pass")


@cache
def _traffic(protocol: str, **entry: int) -> int:
    def within(number: int | None, first: str, last: str = "") -> bool:
        return first not in entry or entry[first] <= (number or 0) <= entry.get(last, entry[first])

    return traffic_where(
        lambda each: (
            each.protocol == protocol
            and within(each.port, "port", "endPort")
            and within(each.source_port, "srcPort", "srcEndPort")
            and within(each.type, "icmpType")
            and within(each.code, "icmpCode")
        )
    )


def _requests(rule: Manifest) -> int:
    wanted = tuple(
        f"{kind.upper()} {field} {value!r}"
        for entry in rule.get("l7Protocols", ())
        for kind, fields in entry.items()
        for field, value in fields.items()
    )
    return with_request(*wanted) if wanted else EVERYTHING


@cache
def with_request(*requests: str) -> int:
    return traffic_where(lambda each: each.request in requests)

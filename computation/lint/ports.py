"""Find ports that the Pods do not have: an unknown name, or a Service's port instead of its targetPort."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import cache, cached_property
from typing import Final

from apis.kubernetes.core import ContainerPort
from computation.lint import specs
from computation.lint.findings import SECTIONS, Check, FieldPath, Finding, policy_key, rule_path
from computation.lint.podports import PodPorts, PortMapping
from computation.lint.spelling import closest, is_typo
from computation.querying import Source
from computation.reachability import evaluating
from computation.reachability.members import OTHER_NAMESPACE, POD, Member
from computation.reachability.peers import listed
from computation.reachability.rules import INGRESS, Port, Rule
from computation.reachability.snapshot import ObjectKey

_SIDECARS: Final = re.compile("envoy|istio|linkerd|dapr|proxy|sidecar")  # in the names of injected ports

_Groups = frozenset[str]


class PortCheck:
    def __init__(self, ports: PodPorts) -> None:
        self._ports = ports
        self._model = ports.model
        self._pods = cache(self._pods_in)
        self._declared = cache(self._declared_in)
        self._mappings = cache(self._mappings_in)

    def findings(self) -> Iterator[Finding]:
        expansions: dict[tuple[Source, str, int], list[Rule]] = defaultdict(list)
        for rule in self._model.state.all_rules():
            if any(isinstance(each.port, str) or each[:2] in self._ports.translated for each in rule.ports):
                expansions[rule.policy, rule.direction, rule.position].append(rule)
        for rules in expansions.values():
            yield from self._in_rule(list(dict.fromkeys(rules)))
        yield from self._target_names()

    def _in_rule(self, rules: list[Rule]) -> Iterator[Finding]:
        """Check one written rule, which may have been computed once for each Namespace."""
        rule, key = rules[0], policy_key(rules[0].policy)
        objects = self._ports.snapshot.objects
        if key in self._ports.snapshot.malformed:
            return
        written = getattr(objects[key].spec, SECTIONS[rule.direction])[rule.position]
        if specs.is_incomplete(objects, key, written):
            return
        inbound = rule.direction == INGRESS
        groups = frozenset(name for each in rules for name in (each.targets if inbound else each.groups))
        to_anywhere = not inbound and any(each.cidr.is_everything for each in rule.blocks)
        entries = list(specs.ports(written))
        for field, protocol, port in entries:
            path = (*rule_path(rule), *field)
            if isinstance(port, str) and not (inbound or groups or rule.services):
                text = f"the port {port} matches nothing, because only Pods have named ports: write a number"
                yield Finding(Check.UNKNOWN_PORT_NAME, key, path, text)
            elif isinstance(port, str):
                if (pods := self._pods(inbound, groups)) and all(each.name for each in pods):
                    is_specific = groups <= self._ports.specific_groups
                    if (
                        sum(each[2] == port for each in entries) > 1
                    ):  # listed for each protocol that it may have
                        protocol = ""
                    yield from self._name(
                        key, path, protocol, port, self._declared(inbound, groups), is_specific
                    )
            elif port and (protocol, port) in self._ports.translated and not to_anywhere:
                yield from self._number(key, path, rules, (protocol, port), groups)

    def _target_names(self) -> Iterator[Finding]:
        for service, members in self._ports.backends_of:
            for index, (protocol, _, target) in enumerate(service.routing.routes):
                if isinstance(target, str) and members and members[0].name:
                    declared = [port for each in members for port in self._ports.declared(each)]
                    path = "spec", "ports", index, "targetPort"
                    yield from self._name(service.key, path, protocol, target, declared, is_specific=True)

    def _name(
        self,
        key: ObjectKey,
        path: FieldPath,
        protocol: str,
        name: str,
        declared: Sequence[ContainerPort],
        is_specific: bool,
    ) -> Iterator[Finding]:
        """Check a name. A rule for whole Namespaces may name a port for the Pods that will come."""
        protocols = {each.protocol for each in declared if each.name == name}
        if protocol in protocols or (protocols and not protocol):
            return
        names = sorted({each.name for each in declared if each.name})
        if protocols:
            text = f"the port {name} is {min(protocols)}, not {protocol}: correct the protocol"
            yield Finding(Check.UNKNOWN_PORT_NAME, key, path, text)
            return
        meant = closest(name, names)
        remedy = (
            f"use {listed(names)}, or a number" if names else "name the container's port, or write its number"
        )
        text = f"no selected Pod has a port named {name}: {f'did you mean {meant}?' if meant else remedy}"
        injected = not self._ports.snapshot.ip_versions and _SIDECARS.search(name)
        is_certain = (meant and is_typo(name, meant)) or (is_specific and not injected)
        yield Finding(Check.UNKNOWN_PORT_NAME, key, path, text, is_note=not is_certain)

    def _number(
        self, key: ObjectKey, path: FieldPath, rules: list[Rule], port: tuple[str, int], groups: _Groups
    ) -> Iterator[Finding]:
        rule = rules[0]
        inbound = rule.direction == INGRESS
        mappings = self._mappings(inbound, groups).get(port)
        if not mappings or any(
            (each.protocol, each.container_port) == port for each in self._declared(inbound, groups)
        ):
            return
        member, mapping = next(iter(mappings.items()))
        if not self._would_change_verdict(rules, member, Port(port[0], mapping.number)):
            return
        # The number may be for an IP block, or for a Pod that does not declare its ports.
        is_certain = (inbound or not (rule.blocks or rule.names)) and all(
            each.name and (each in mappings or self._ports.declared(each))
            for each in self._pods(inbound, groups)
        )
        text = (
            f"{port[0]} {port[1]} is the port of {mapping.service}, but policies see its targetPort: "
            f"write {mapping.number}"
        )
        yield Finding(Check.SERVICE_PORT, key, path, text, not is_certain, (mapping.service.key,))

    def _would_change_verdict(self, rules: list[Rule], backend: Member, target: Port) -> bool:
        """Return whether a rule for the target port would allow or deny more of the backend's connections."""
        model, destination = self._model, self._model.class_of[backend]
        for rule in rules:
            inbound = rule.direction == INGRESS
            for subject in self._classes(True, rule.targets):
                if inbound and subject != destination:
                    continue
                meant = model.match(subject, rule._replace(ports=(target,)))
                meant = meant if inbound else meant.among(1 << destination)
                decided = list(model.decisions(subject, rule.direction, within=meant))
                allowed = evaluating.opening(evaluating.allowed(decided))
                if rule.action == "Pass":
                    meant -= model.match(subject, rule)
                if meant - allowed if rule.action in ("Allow", "Pass") else allowed:
                    return True
        return False

    @cached_property
    def _by_group(self) -> dict[tuple[bool, str], list[int]]:
        """The classes in each applied-to group (True) and address group (False)."""
        found = defaultdict(list)
        for index, end in enumerate(self._model.ends):
            for is_target, names in ((True, end.targets), (False, end.groups)):
                for name in names:
                    found[is_target, name].append(index)
        return found

    def _classes(self, is_target: bool, groups: Iterable[str]) -> list[int]:
        return sorted({index for name in groups for index in self._by_group.get((is_target, name), ())})

    def _pods_in(self, is_target: bool, groups: _Groups) -> list[Member]:
        """Return the members of some groups. Any that is not a Pod counts as a stand-in.

        Pods with the same labels in an unknown Namespace are taken to have the same ports as the known ones.
        """
        members = (each for index in self._classes(is_target, groups) for each in self._model.classes[index])
        return [
            each if each.kind == POD else Member(each.kind)
            for each in members
            if not (each.namespace == OTHER_NAMESPACE and each.labels)
        ]

    def _declared_in(self, is_target: bool, groups: _Groups) -> list[ContainerPort]:
        ports = (port for each in self._pods(is_target, groups) for port in self._ports.declared(each))
        return list({(each.name, each.protocol, each.container_port): each for each in ports}.values())

    def _mappings_in(
        self, is_target: bool, groups: _Groups
    ) -> dict[tuple[str, int], dict[Member, PortMapping]]:
        """Return the Pods behind each port of a Service. A port that is also a target port has none."""
        found: dict[tuple[str, int], dict[Member, PortMapping]] = defaultdict(dict)
        targets = set()
        for member in self._pods(is_target, groups):
            for each in self._ports.mappings(member):
                targets.add((each.route.protocol, each.number))
                if not each.service.is_headless:  # whose clients connect to the Pods directly
                    found[each.route.protocol, each.route.port][member] = each
        return {port: each for port, each in found.items() if port not in targets}

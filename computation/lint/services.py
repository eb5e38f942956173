"""Find the ports of Services that policies let no client use.

Any Pod, stand-in, Node or address that a rule admits is a client, except the Service's own backends. The Node
of a backend always reaches it, and does not count.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from computation.lint import specs
from computation.lint.context import KnownService
from computation.lint.findings import SECTIONS, Check, Finding, pod_keys, policy_key, rule_text
from computation.lint.podports import PodPorts
from computation.reachability import describing, dimensions, evaluating, words
from computation.reachability.evaluating import Decision
from computation.reachability.members import Member
from computation.reachability.peers import listed
from computation.reachability.rules import INGRESS, Rule
from computation.reachability.services import Route
from computation.reachability.sets import NONE, union

# In the names of the ports and Services that are often published but not used.
_AUXILIARY: Final = re.compile(
    r"metric|monitoring|telemetry|exporter|health|probe|debug|pprof|jmx|\b(prom|stats|status|admin)\b"
)


class _Diagnosis(NamedTuple):
    cause: str
    remedy: str
    excuse: str = ""  # a sign that it is intended


class ServiceCheck:
    def __init__(self, ports: PodPorts, unread: frozenset[str]) -> None:
        self._unread = unread
        self._ports = ports
        self._model = ports.model

    def findings(self) -> Iterator[Finding]:
        for service, members in self._ports.backends_of:
            classes = {self._model.class_of[each] for each in members}
            if classes and all(any(self._model.rules(each, INGRESS)) for each in classes):
                yield from self._of_service(service, members, classes)

    def _of_service(
        self, service: KnownService, members: list[Member], classes: set[int]
    ) -> Iterator[Finding]:
        backends = set(members)
        own = sum(1 << each for each in classes if backends.issuperset(self._model.classes[each]))
        blocked, usable = [], []
        for index, route in enumerate(service.routing.routes):
            allowed = dict(self._ports.backends.clients(service.routing, route))
            peers = 0
            for each in allowed.values():
                peers |= each.peers
            if peers & ~own or (peers and service.is_headless):
                usable.append(index)
            elif allowed and route.port:
                blocked.append((index, route, next(iter(allowed)), bool(peers)))
        for index, route, backend, is_internal in blocked:
            cause, remedy, excuse = self._diagnose(route, backend, own)
            is_used = not all(self._is_auxiliary(service, each, backend) for each in usable)
            if is_internal:
                excuse = "its own Pods can use it"
            elif self._is_auxiliary(service, index, backend):
                excuse = "it looks like a port for monitoring or administration"
            elif is_used and not self._has_stray_port(backend):
                excuse = excuse or "clients can use another of its ports"
            target = "" if route.target == route.port else f" (targetPort {route.target})"
            remark = f"; that may be intended, because {excuse}" if excuse else ""
            text = f"no client can use {route.protocol} port {route.port}{target}: {cause}{remark}: {remedy}"
            path = "spec", "ports", index, "targetPort" if target else "port"
            yield Finding(
                Check.SERVICE_BLOCKED, service.key, path, text, bool(excuse), tuple(pod_keys(members))
            )

    def _diagnose(self, route: Route, backend: Member, own: int) -> _Diagnosis:
        model, subject = self._model, self._model.class_of[backend]
        traffic = self._ports.backends.traffic(backend, route) & dimensions.FROM_CLIENT_PORTS
        rules = [rule for stage in model.rules(subject, INGRESS) for rule in stage]
        within = model.possible(subject, INGRESS).where(traffic).among(~own)
        decided = [each for each in model.decisions(subject, INGRESS, within=within) if each.connections]
        if allowing := [each for each in decided if evaluating.allowed([each])]:
            found = self._blocked_at_clients(allowing)
        else:
            found = self._blocked_at_backend(subject, rules, decided, own)
        if not backend.name:
            return found._replace(excuse="its Pods are not known, and other policies may select them")
        if not self._unread.isdisjoint(("", backend.namespace)):
            return found._replace(excuse="a policy that was not read may allow it")
        if any(map(self._is_incomplete, rules)):
            return found._replace(excuse="a rule may select more than is known")
        return found

    def _blocked_at_clients(self, allowing: list[Decision]) -> _Diagnosis:
        clients = self._model.members(evaluating.allowed(allowing).peers)
        names = listed((str(each) for each in clients if each.name), ", ")
        is_named = all(each.is_known_pod for each in clients) and all(
            rule and self._ports.specific_groups.issuperset(rule.groups) for rule, _, _ in allowing
        )
        return _Diagnosis(
            f"egress rules block all clients that its Pods admit{f' ({names})' if names else ''}",
            "allow it in the clients' egress rules",
            "" if is_named else "other Pods may have their own egress rules",
        )

    def _blocked_at_backend(
        self, subject: int, rules: list[Rule], decided: list[Decision], own: int
    ) -> _Diagnosis:
        remedy = "allow the port, or correct the targetPort"
        for rule, _, admits in decided:
            if rule and rule.ports and admits is NONE:
                cause = f"{rule_text(rule, rule.policy)} of {words.policy(rule.policy)} blocks it"
                return _Diagnosis(cause, remedy, "that rule names the port")
        policies = listed(sorted({words.policy(each.policy) for each in rules}), " and ")
        admitted = union(each for each, _ in self._model.admitted(subject, INGRESS).among(~own))
        if not admitted:
            cause = f"its Pods are closed by {policies}"
            return _Diagnosis(cause, "allow its clients", "they admit no client on any port")
        traffic = admitted.for_some(lambda each: each not in dimensions.TRAFFIC)
        cause = f"under {policies}, its Pods admit only {describing.short_traffic_text(traffic)}"
        return _Diagnosis(cause, remedy)

    def _is_incomplete(self, rule: Rule) -> bool:
        objects, key = self._ports.snapshot.objects, policy_key(rule.policy)
        written = (getattr(objects[key].spec, SECTIONS[INGRESS]) or ())[rule.position :][:1]
        return any(specs.is_incomplete(objects, key, each) for each in written)

    def _is_auxiliary(self, service: KnownService, index: int, backend: Member) -> bool:
        route = service.routing.routes[index]
        declared = (
            each.name for each in self._ports.declared(backend) if each.container_port == route.target
        )
        suffix = service.routing.key[1].partition("-")[2]  # web-metrics, but not metrics-server
        return bool(
            _AUXILIARY.search(" ".join([service.port_names[index], str(route.target), suffix, *declared]))
        )

    def _has_stray_port(self, backend: Member) -> bool:
        """Return whether a rule for these very Pods allows a port that no Service leads to."""
        expected = {(each.route.protocol, each.number) for each in self._ports.mappings(backend)}
        for each in self._ports.declared(backend):
            if _AUXILIARY.search(each.name):
                expected.add((each.protocol, each.container_port))
        return any(
            isinstance(port.port, int) and not port.end_port and port[:2] not in expected
            for stage in self._model.rules(self._model.class_of[backend], INGRESS)
            for rule in stage
            if rule.action == "Allow" and rule.targets <= self._ports.specific_groups
            for port in rule.ports
        )

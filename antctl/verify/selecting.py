"""Find the members of the model, and their connections, that an expectation's sides stand for."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from functools import cache, partial
from typing import Final

from antctl.connections import ends, resolving
from antctl.errors import CommandError
from antctl.repository import references
from antctl.repository.kinds import PODS, WORDS
from antctl.repository.state import Key, State
from antctl.repository.unknowns import Hides
from antctl.verify.expectations import ASSUMED, EVERYTHING, Side, Suite, Term, errors_at
from apis.addresses import to_bytes
from apis.wildcards import Wildcard
from computation.lint.references import API_SERVICE
from computation.pods import ENDED, pod_labels
from computation.reachability import dimensions
from computation.reachability.building import Hints, Options, build
from computation.reachability.dimensions import SOURCE, in_networks, one_of, to_domain, traffic
from computation.reachability.ends import Address
from computation.reachability.labelmatching import label_condition
from computation.reachability.members import (
    ENTITY,
    NODE,
    OTHER_ADDRESSES,
    POD,
    REMOTE_POD,
    SERVICE,
    Labels,
    Member,
    in_words,
)
from computation.reachability.peers import PeerSelector
from computation.reachability.rules import Net
from computation.reachability.selectors import enforced_policies, uses_of
from computation.reachability.sets import ALL, NONE, ConnectionSet, Dimension, union
from computation.reachability.snapshot import NAME_LABEL
from runtime.text import abbreviate

Selection = dict[Member, ConnectionSet]
_Parts = Iterator[tuple[Member, ConnectionSet]]

UNNAMED: Final = dimensions.unset(dimensions.DOMAIN_NAME)
_DIRECT: Final = dimensions.unset(dimensions.SERVICE)


class Catalog:
    """The model of a state, with the stand-ins that a suite assumes. Adds to the state's notes."""

    def __init__(self, state: State, suite: Suite, namespace: str) -> None:
        self.state = state
        self._namespace = namespace
        self.external_services = NONE  # the connections through those that expectations name
        self._resolver = resolving.Resolver(state, namespace)
        ranges = state.settings.pod_ranges
        self._cidrs = {POD: list(ranges), **suite.cidrs} if ranges else suite.cidrs
        self._snapshot = state.snapshot()
        self.unknowns = [*state.unknowns, *references.unresolved(state, self._snapshot)]
        self.hints = Hints(
            unseen=frozenset(each.namespace for each in self.unknowns if each.hides is Hides.PODS),
            open_labels=state.session is None,
        )
        (self.model,) = build([self._snapshot], _options(suite, self._cidrs), self.hints)
        self._on_hosts = [
            Member(POD, *key)
            for key, pod in self._snapshot.pods.items()
            if pod.spec.host_network and pod.status.phase not in ENDED
        ]
        self.unlabeled = self._snapshot.undefined_namespaces
        if names := abbreviate(self.unlabeled):
            state.notes.append(f"Namespaces without a manifest may have any labels: {names}")
        self._by_object: dict[tuple[str, str, str], list[Member]] = defaultdict(list)
        self._machines = [each for each in self.model.class_of if each.kind in (NODE, ENTITY)]
        for member in self.model.class_of:
            self._by_object[member[:3]].append(member)
        self._addresses = {member: self._addresses_of(member) for member in self.model.class_of}
        known = [net for each in self._addresses.values() for net in each]
        self._others = {role: ALL - in_networks(role, known) for role in (SOURCE, dimensions.DESTINATION)}

    def select(self, side: Side, role: str) -> Selection:
        """Return the members of a side, each with its ports, addresses and so on. Raises CommandError.

        A hostNetwork Pod whose Node is not known is among them, although the model lacks it.
        """
        found: Selection = {}
        for terms, excepted in ((side.included, False), (side.excepted, True)):
            for term in terms:
                with errors_at(term.location):
                    for member, part in self._term(term, role, excepted):
                        known = found.get(member, NONE)
                        found[member] = known - part if excepted else known | part
        return {member: part for member, part in found.items() if part}

    def address_range(self, member: Member, role: str) -> ConnectionSet:
        """Return what is known about a member's address beyond what the model knows."""
        if member == OTHER_ADDRESSES:
            return self._others[role]
        unknown = member.kind in self._cidrs and not self._addresses[member]
        return in_networks(role, self._cidrs[member.kind]) if unknown else ALL

    def node_of(self, member: Member) -> list[Member]:
        """Return the members for the addresses of a Pod's Node, if that is known."""
        name = member.is_known_pod and self._snapshot.pods[member[1:3]].spec.node_name
        return self._by_object[NODE, "", name] if name else []

    def _addresses_of(self, member: Member) -> list[Net]:
        texts = [member.address]
        if member.is_known_pod:
            texts = [each.ip for each in self._snapshot.pods[member[1:3]].status.pod_ips or ()]
        addresses = (Address.of(to_bytes(each)) for each in texts if each)
        return [Net(version, number, number) for version, number in addresses]

    def _term(self, term: Term, role: str, excepted: bool) -> list[tuple[Member, ConnectionSet]]:
        if term.name == EVERYTHING:
            parts: _Parts = ((each, ALL) for each in self.model.class_of if each.kind != SERVICE)
        elif term.selector:
            parts = self._selected(term.selector, term, role, excepted)
        elif term.network and term.is_range:
            parts = self._in_network(term.network, term, role, excepted)
        elif excepted and term.name.startswith("*"):
            parts = self._with_domain(term.name.lower(), role, excepted)
        else:
            return list(self._named(term, role, excepted))
        found = [(member, part & self._ports(term, member)) for member, part in parts]
        if not found and not excepted:
            raise CommandError(f"{term.name} cannot match anything: correct the selector")
        if found and not any(part for _, part in found):
            raise CommandError(f"{term.name} has no {term.protocol} port named {term.port}: give its number")
        return found

    def _ports(self, term: Term, member: Member) -> ConnectionSet:
        if not isinstance(term.port, str):
            return traffic(term.protocol, term.port, term.end_port)
        if member.is_known_pod:
            declared = self._snapshot.pods[member[1:3]].spec.declared_ports()
            found = union(traffic(p.protocol, p.container_port) for p in declared if p.name == term.port)
        else:
            found = (
                one_of(dimensions.PORT_NAME, [term.port])
                if term.assumed or self.hints.is_unseen(member)
                else NONE
            )
        return found & traffic(term.protocol)

    def _selected(self, selector: PeerSelector, term: Term, role: str, excepted: bool) -> _Parts:
        at_home = cache(partial(self._in_namespaces, selector, role))
        candidates = {
            each: condition
            for each in (*self.model.class_of, *self._on_hosts)
            if each.kind == selector.kind
            and selector.namespace in ("", each.namespace)
            and (condition := at_home(each.namespace, each.namespace_labels))
        }
        found = {each for each in candidates if selector.labels.matches(self._labels(each))}
        known = (each for each in found if each.name or each.kind == REMOTE_POD)
        if not term.assumed and not any(candidates[each] is ALL for each in known):
            raise CommandError(
                f"{term.name} matches no known {selector.kind}: correct it, "
                f"or write {ASSUMED}{term.name} for one that is created later"
            )
        for each, condition in candidates.items():
            if self.hints.is_unseen(each) and (each in found or excepted or not term.assumed):
                yield each, condition & label_condition(selector.labels, {}, role)
            elif each in found:
                members = [each] if each in self.model.class_of else self.node_of(each) or [each]
                yield from ((one, condition) for one in members)

    def _in_namespaces(self, selector: PeerSelector, role: str, name: str, labels: Labels) -> ConnectionSet:
        """Return the condition under which a selector matches a Namespace."""
        if self.hints.open_labels and not labels and name in self.unlabeled:
            return label_condition(selector.namespaces, {NAME_LABEL: name}, f"{role} Namespace")
        return (
            ALL if selector.namespaces.matches(dict(labels) or self._snapshot.namespaces.get(name)) else NONE
        )

    def _labels(self, member: Member) -> Mapping[str, str]:
        if not member.name or member.kind == REMOTE_POD:
            return dict(member.labels)
        if member.kind == POD:
            return pod_labels(self._snapshot.pods[member[1:3]])
        return self.state.objects[WORDS[member.kind.lower()], *member[1:3]].metadata.labels or {}

    def _in_network(self, network: Net, term: Term, role: str, excepted: bool = False) -> _Parts:
        def overlaps(others: list[Net]) -> bool:
            return any(
                v == network.version and a <= network.last and network.first <= b for v, a, b in others
            )

        pods = (nets for member, nets in self._addresses.items() if member.kind == POD)
        if not network.is_everything and any(map(overlaps, (self._cidrs.get(POD, []), *pods))):
            self.state.notes.append(f"{term.location}: {term.name} does not include the Pods in that range")
        within = in_networks(role, [network])
        yield (
            OTHER_ADDRESSES,
            within if role == SOURCE or network.is_everything or excepted else within & _DIRECT,
        )
        for each in self._machines:
            if not each.address or overlaps(self._addresses[each]):
                yield each, ALL if each.address else within

    def _with_domain(self, name: str, role: str, excepted: bool) -> _Parts:
        if role == SOURCE:
            raise CommandError(
                f"{name} is not a known workload, and a source cannot be a domain name: give a CIDR"
            )
        service, _, namespace = name.partition(".")
        if (resolving.SERVICES, namespace, service) in self.state.objects:
            raise CommandError(f"{name} is the short name of a Service: write service/{namespace}/{service}")
        found = to_domain(name)
        # The model does not relate a pattern with * in the middle to the names that it matches.
        for pattern in {
            each for rule in self.model.state.all_rules() for each in rule.names if "*" in each[1:]
        }:
            if "*" not in name and not excepted:
                found &= to_domain(pattern) if Wildcard(pattern).selects(name) else ALL - to_domain(pattern)
        if excepted:
            yield from ((each, found) for each in self.model.class_of)
        else:
            yield OTHER_ADDRESSES, found & _DIRECT

    def _named(self, term: Term, role: str, excepted: bool) -> _Parts:
        name = term.name.partition("/")[0] if term.network else term.name
        if role != SOURCE and (external := self._external_service(name, term)):
            self.external_services |= (through := one_of(dimensions.SERVICE, ["/".join(external[1:])]))
            yield OTHER_ADDRESSES, through & UNNAMED & traffic(term.protocol)
            return
        title, targets, service = self._resolver.resolve(name, term.port, term.protocol or "TCP")
        route = dimensions.FAMILIES[term.network.version] if term.network else ALL
        if service and role != SOURCE and service.spec.cluster_ip != "None":
            if term.end_port:
                raise CommandError(f"{title} has no port ranges: list its ports, or name its workload")
            through = one_of(dimensions.SERVICE, ["/".join(service.key)])
            if not excepted:
                route &= through
                if service.spec.type in ("NodePort", "LoadBalancer") or service.spec.external_ips:
                    self.state.notes.append(
                        f"{title}: source NAT, loadBalancerSourceRanges and policies that are applied to the "
                        "Service are not evaluated: check external clients with antctl explain"
                    )
            elif not targets and not term.port:
                yield OTHER_ADDRESSES, through
                return
        if not targets:
            raise CommandError(
                f"{title} has no known Pod for this port: name its endpoints by address, "
                f"or as {ASSUMED}NAMESPACE/{{LABELS}}"
            )
        for target in targets:
            ports = route & traffic(term.protocol, target.port, term.end_port)
            yield from ((each, part & ports) for each, part in self._target(target, term, role, excepted))

    def _external_service(self, name: str, term: Term) -> Key | None:
        """Return the key of a Service whose endpoints no selector gives, such as the Kubernetes API."""
        argument = ends.parse(name, self._namespace, resolving.KINDS)
        key = resolving.SERVICES, argument.namespace, argument.name
        if argument.kind != "Service" and (key[1:] != API_SERVICE[1:] or argument.kind):
            return None
        if key not in self.state.objects:
            return key if key[1:] == API_SERVICE[1:] else None
        service = self._resolver.resolve(name, term.port, term.protocol or "TCP").service
        headless = service is None or service.key != key[1:] or service.spec.cluster_ip == "None"
        return None if headless or self.state.objects[key].spec.selector else key

    def selects_nodes(self) -> bool:
        """Return whether any policy selects Nodes by label."""
        graph = self._snapshot.graph
        return any(
            use.selector.kind == NODE for each in enforced_policies(graph) for use in uses_of(graph, each)
        )

    def _target(self, target: resolving.Member, term: Term, role: str, excepted: bool) -> _Parts:
        if target.fqdn:
            return self._with_domain(target.fqdn, role, excepted)
        if target.key is None:
            version, number = Address.of(to_bytes(target.ip))
            return self._in_network(Net(version, number, number), term, role)
        kind, namespace, name = target.key
        member = Member(kind.name, namespace, name)
        found = self._by_object[member[:3]]
        if kind is PODS and self.state.objects[target.key].spec.host_network:
            found = self.node_of(member) or [member]
        found = [each for each in found if not target.ip or each.address in ("", target.ip)]
        if not found:
            raise CommandError(
                f"policies do not know {term.name} as {in_words(member, one=True)}: "
                "name another address or object"
            )
        return ((each, ALL) for each in found)


def address_of(*roles: str) -> Callable[[Dimension], bool]:
    """Return a test for the address dimensions of these roles."""
    return {each for (role, _), each in dimensions.ADDRESSES.items() if role in roles}.__contains__


def _options(suite: Suite, cidrs: Mapping[str, list[Net]]) -> Options:
    terms = [
        term for each in suite.expectations for term in each.sources.included + each.destinations.included
    ]
    assumed = [each.selector for each in terms if each.selector and each.assumed]
    networks = [each.network for each in terms if each.network] + cidrs.get(POD, [])
    return Options(
        stand_ins=[each for each in assumed if each.kind != REMOTE_POD],
        ipv6=any(each.version == 6 for each in networks),
    )

"""Answer ``antctl explain --from`` with a ConnectionReview, and with notes on what manifests do not tell."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property
from typing import Final

from antctl.connections import destination, ends
from antctl.connections.ends import Document
from antctl.connections.question import API_VERSION
from antctl.connections.resolving import NODES, Member, Resolved, Resolver
from antctl.errors import CommandError
from antctl.explain import local
from antctl.explain.local import DIRECTIONS, Path, Place
from antctl.repository import references
from antctl.repository.kinds import NAMESPACES, PODS, WORDS
from antctl.repository.state import State
from antctl.repository.unknowns import Unknown
from apis.addresses import to_bytes
from apis.kubernetes.services import Service
from apis.labels import from_label_selector
from computation.pods import pod_labels
from computation.reachability import members
from computation.reachability.ends import Address, End, Traffic
from computation.reachability.explaining import OUTSIDE, Direction, Side, side
from computation.reachability.labelmatching import LabelMatcher
from computation.reachability.review import ALLOWED, UNKNOWN
from computation.reachability.rules import INGRESS
from computation.reachability.selectors import enforced_policies, uses_of
from computation.steps import run

LIMITS: Final = (
    "computed from manifests: the addresses that a cluster assigns and its source NAT are not known, "
    "and Egresses are not evaluated"
)
_SUPPLY: Final = "give --pod-cidr or the missing manifests, or ask a cluster"


def review(
    state: State, sender: str, receiver: str, namespace: str, doubts: list[Unknown] | None = None
) -> tuple[Document, list[str]]:
    """Return the review and the notes for the arguments SRC and DST:PORT. Raises CommandError.

    If unknowns could alter the verdict, it is Unknown, and they are added to ``doubts``.
    """
    resolver = Resolver(state, namespace)
    name, port, protocol = destination.parse(receiver)
    if port is not None and protocol == "ICMP":
        raise CommandError(f"{receiver}: ICMP has no ports: write {name}/icmp")
    source, target = resolver.resolve(sender), resolver.resolve(name, port, protocol)
    if not source.members:
        raise CommandError(f"{source.title} selects no Pod in the manifests: name a Pod or a workload")
    if source.members[0].fqdn:
        raise CommandError(f"{sender}: policies cannot match a source by name: give its address")
    if target.service and target.service.spec.ports and port is None:
        ports = [{"port": each.port, "protocol": each.protocol} for each in target.service.spec.ports]
        target = resolver.resolve(
            name, ends.service_port(target.title, ports, None, protocol)["port"], protocol
        )
    explainer = _Explainer(state)
    spec, status = explainer.answer(source, target, protocol)
    if found := explainer.doubts(source, target, status["verdict"]):
        status.update(verdict=UNKNOWN, reason="it depends on input that is not understood")
    elif status["verdict"] == UNKNOWN:
        reasons = (status[way]["reason"] for way in DIRECTIONS if status[way]["verdict"] == UNKNOWN)
        found = [
            Unknown(f"{source.title} → {target.title}", each, _SUPPLY * bool(target.members))
            for each in reasons
        ]
    if doubts is not None:
        doubts += found
    if resolver.warnings:
        status.setdefault("warnings", []).extend(sorted(resolver.warnings))
    if target.service:
        namespace, name = target.service.key
        spec.update(service={"namespace": namespace, "name": name}, frontend=ends.frontend_of(port))
    header = {"kind": "ConnectionReview", "apiVersion": API_VERSION, "metadata": {}}
    return {**header, "spec": spec, "status": status}, list(dict.fromkeys(explainer.notes + state.notes))


class _Explainer:
    """Builds and evaluates the paths of one connection. ``notes`` collects its assumptions."""

    def __init__(self, state: State) -> None:
        self.notes = [LIMITS]
        self._state = state
        self._snapshot = state.snapshot()
        self._graph = self._snapshot.graph
        self._unlabeled: dict[str, bool] = {}  # Namespaces, and whether more policies may apply in them

    def doubts(self, source: Resolved, target: Resolved, verdict: str) -> list[Unknown]:
        """Return the unknowns that could alter the verdict that `answer` has given."""
        ends = [[_model_member(each) for each in end.members] for end in (source, target)]
        known = [*self._state.unknowns, *references.unresolved(self._state, self._snapshot)]
        if target.service and not target.members:
            home = target.service.key[0]
            return [each for each in known if each.hides_objects and each.namespace in ("", home)]
        found = [each for each in known if each.concerns(*ends)]
        return found + [
            references.unlabeled(name, "policies select Namespaces by label")
            for name, applies in self._unlabeled.items()
            if applies or verdict == UNKNOWN
        ]

    def answer(self, source: Resolved, target: Resolved, protocol: str) -> tuple[Document, Document]:
        """Return the spec and the status."""
        client = self._representative(source)
        start = self._place(client)
        backends = target.members if target.service else [self._representative(target, client)]
        paths = [
            self._path(start, self._place(each), Traffic(protocol, each.port), target.service)
            for each in backends
        ]
        spec: Document = {"source": start.reference, "destination": {}, "protocol": protocol}
        if not paths:
            reason = f"no Pod in the manifests serves this port of {target.title}: add one with --from"
            return spec, {"verdict": UNKNOWN, **{way: _fixed(UNKNOWN, reason) for way in DIRECTIONS}}
        spec["destination"] = paths[0].destination.reference
        if backends[0].port:
            spec["port"] = backends[0].port
        status = local.Reviewer(self._graph, self._add_locations).status(paths)
        subjects = [(start, "egress"), *((each.destination, "ingress") for each in paths)]
        if warnings := sorted({text for each in subjects for text in self._ignored_sections(*each)}):
            status["warnings"] = warnings
        return spec, status

    def _representative(self, found: Resolved, client: Member | None = None) -> Member:
        """Return one Pod of a workload; if possible, not the client itself."""
        member = min(found.members, key=lambda each: client is not None and each.key == client.key)
        if member.key and (len(found.members) > 1 or found.service):
            self.notes.append(f"{found.title}: asked about its Pod {member.key[2]}")
        return member

    def _place(self, member: Member) -> Place:
        if member.fqdn:
            return Place(member.fqdn, {"fqdn": member.fqdn}, Side(End(name=member.fqdn), OUTSIDE))
        if member.key is None:
            place = Place(member.ip, {}, Side(End(), OUTSIDE))
        elif member.key[0] is PODS:
            place = self._pod(*member.key[1:])
        elif member.key[0] is NODES:
            place = self._node(member.key[2])
        else:
            text = f"ExternalEntity {'/'.join(member.key[1:])}"
            ips = [each.ip for each in self._state.objects[member.key].spec.endpoints or ()]
            if not ips:
                raise CommandError(f"{self._state.location(member.key)}: {text} has no address: add one")
            member = member._replace(ip=member.ip or ips[0])
            endpoint = run(self._graph.with_address(to_bytes(member.ip)))[0]
            place = Place(text, {}, run(side(endpoint)), "ExternalEntity", endpoint)
        if not member.ip:
            return place
        end = place.side.end._replace(addresses=(Address.of(to_bytes(member.ip)),))
        return place.with_end(end)._replace(reference={"ip": member.ip})

    def _pod(self, namespace: str, name: str) -> Place:
        spec = self._state.objects[PODS, namespace, name].spec
        if not spec.host_network and (place := local.pod(self._graph, namespace, name)):
            if (NAMESPACES, "", namespace) not in self._state.objects:
                place = place.with_end(self._with_any_namespace_labels(place.side.end, namespace, name))
            return place
        self.notes.append(f"Pod {namespace}/{name} uses the network of its Node: policies see the Node")
        return self._node(spec.node_name or f"of {namespace}/{name}")

    def _with_any_namespace_labels(self, end: End, namespace: str, name: str) -> End:
        """Add the groups that a Pod may be in, because its Namespace has no manifest."""
        labels = tuple(pod_labels(self._snapshot.pods[namespace, name]).items())
        member = members.Member(members.POD, namespace, name, labels=labels)
        found = self._matcher.with_groups(end, member, False, True)
        if found.possible_groups or found.possible_targets:
            self._unlabeled[namespace] = self._unlabeled.get(namespace) or bool(found.possible_targets)
        return end._replace(possible_groups=found.possible_groups, groups=found.groups)

    @cached_property
    def _matcher(self) -> LabelMatcher:
        uses = (use for policy in enforced_policies(self._graph) for use in uses_of(self._graph, policy))
        return LabelMatcher(uses, self._snapshot.namespaces, self._snapshot.undefined_namespaces)

    def _node(self, name: str) -> Place:
        endpoint = self._graph.node(name)
        found = run(side(endpoint)) if endpoint else Side(End(inside=True), OUTSIDE)
        if found.policies:
            self.notes.append(
                f"assumed that Node {name} enforces all its rules, with the feature gate NodeNetworkPolicy"
            )
        return Place(f"Node {name}", {"node": name}, found, "Node", endpoint)

    def _path(self, source: Place, target: Place, traffic: Traffic, service: Service | None) -> Path:
        source, target = (
            each.with_end(each.side.end.within(self._state.settings.pod_ranges))
            if each.kind == "Pod"
            else each
            for each in _in_one_family(source, target)
        )
        steps = []
        masqueraded = source.kind == "Pod" and target.kind != "Pod"
        if service and service.spec.cluster_ip == "None":
            steps.append(f"Service {'/'.join(service.key)} is headless: clients connect to its endpoints")
        elif service:
            steps.append(f"Service {'/'.join(service.key)} balances among the Pods that it selects")
            target = target.with_end(target.side.end._replace(service=service.key))
            if source.kind != "Pod":
                masqueraded = source.kind == "Node" or service.spec.external_traffic_policy != "Local"
                self.notes.append("loadBalancerSourceRanges and policies for Services are not evaluated")
        elif target.kind == "Node":
            self.notes.append("the port is taken to be the Node's own, not a NodePort or hostPort")
        return Path(source, target, traffic, steps, self._fixed_answers(source, target), masqueraded)

    def _fixed_answers(self, source: Place, target: Place) -> dict[str, Document]:
        if source.text == target.text and target.side.end.service:
            return {
                "ingress": _fixed(
                    ALLOWED, "ingress policies do not apply to a Pod that is balanced to itself"
                )
            }
        if source.text == target.text:
            return {way: _fixed(ALLOWED, f"{source.text} always reaches itself") for way in DIRECTIONS}
        fixed = {
            way: _fixed(UNKNOWN, f"it depends on which policies for Nodes select {place.text}")
            for way, place in zip(DIRECTIONS, (source, target), strict=True)
            if place.kind == "Node" and place.endpoint is None and self._has_node_policies()
        }
        if source.kind == "Node" and target.kind == "Pod" and target.endpoint:
            if source.text == f"Node {target.endpoint.node}":
                fixed["ingress"] = _fixed(ALLOWED, f"{source.text} always reaches its own Pods")
            else:
                self.notes.append(
                    "the answer is for a Pod on another Node: a Node always reaches its own Pods"
                )
        return fixed

    def _has_node_policies(self) -> bool:
        specs = (value.spec for key, value in self._state.objects.items() if key[0] is WORDS["acnp"])
        parts = (part for spec in specs for part in (spec, *(spec.ingress or ()), *(spec.egress or ())))
        return any(each.node_selector is not None for part in parts for each in part.applied_to or ())

    def _add_locations(self, answer: Document, found: Direction) -> None:
        """Add FILE:LINE to each rule and each isolating policy."""
        rules = list(zip(answer.get("rules", ()), (each.rule for each in found.looks), strict=True))
        for entry, rule in [*rules, (answer["decisive"], found.decisive)] if found.decisive else rules:
            path = ("spec", "ingress" if rule.direction == INGRESS else "egress", rule.position)
            if key := self._state.policy_key(rule.policy):
                entry["location"] = str(self._state.location(key, path if rule.action else ()))
        for entry, rule in zip(answer.get("isolating", ()), found.isolating, strict=True):
            if key := self._state.policy_key(rule.policy):
                entry["location"] = str(self._state.location(key))

    def _ignored_sections(self, place: Place, section: str) -> Iterator[str]:
        """Yield a warning for each policy of a Pod whose ``section`` is missing from its policyTypes."""
        if place.kind != "Pod" or place.endpoint is None:
            return
        pod = place.endpoint.label_set
        for key, policy in self._state.objects.items():
            if (
                key[:2] == (WORDS["netpol"], pod.namespace.name)
                and getattr(policy.spec, section)
                and section.capitalize() not in policy.spec.policy_types
                and (selector := from_label_selector(policy.spec.pod_selector)) is not None
                and selector.matches(pod.labels)
            ):
                yield (
                    f"{self._state.location(key, ('spec', section))}: the {section} section of NetworkPolicy "
                    f"{key[1]}/{key[2]} has no effect: add {section.capitalize()} to its spec.policyTypes"
                )


def _model_member(member: Member) -> members.Member:
    return members.Member(member.key[0].name, *member.key[1:]) if member.key else members.OTHER_ADDRESSES


def _fixed(verdict: str, reason: str) -> Document:
    return {"verdict": verdict, "reason": reason}


def _in_one_family(source: Place, target: Place) -> tuple[Place, Place]:
    """Narrow both to a common IP family, preferably IPv4. An unknown address may be of either family."""

    def narrowed(place: Place, version: int) -> Place | None:
        known = [each for each in place.side.end.addresses if each.number] or [Address(version, 0)]
        addresses = tuple(each for each in known if each.version == version)
        return place.with_end(place.side.end._replace(addresses=addresses)) if addresses else None

    for version in (4, 6):
        if (first := narrowed(source, version)) and (second := narrowed(target, version)):
            return first, second
    raise CommandError(f"{source.text} and {target.text} have no addresses of one family: name others")

"""Find IP blocks that name a Service's ClusterIP. Policies see the endpoint's address instead."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Any, Final, NamedTuple

from apis.addresses import AddressError, IPNetwork, parse_cidr
from apis.antrea.groups import Group
from apis.antrea.policies import AntreaPolicy
from computation.lint import dns, specs
from computation.lint.context import Context, KnownService
from computation.lint.findings import POLICY_TYPES, Check, FieldPath, Finding
from computation.reachability.members import POD
from computation.reachability.snapshot import NAME_LABEL, ObjectKey, Snapshot

_API: Final = ("default", "kubernetes")
# The defaults of kubeadm, k3s and EKS.
_USUAL: Final = {
    f"{prefix}.0.{last}": service
    for prefix in ("10.96", "10.43", "10.100", "172.20")
    for last, service in ((1, _API), (10, dns.SERVICE))
}
_API_REMEDY: Final = (
    "name the addresses and the port that `kubectl -n default get endpointslice kubernetes` shows, "
    "or use toServices with default/kubernetes in an Antrea policy"
)


class _Match(NamedTuple):
    """What is known about a block of ClusterIPs. ``name`` is that of its Service, if it has just one."""

    text: str
    name: tuple[str, str] | None = None
    service: KnownService | None = None
    is_certain: bool = True


def _network(text: str) -> IPNetwork | None:
    try:
        return parse_cidr(text).network
    except AddressError:
        return None


class ClusterIPCheck:
    def __init__(self, snapshot: Snapshot, context: Context) -> None:
        self._snapshot = snapshot
        self._ranges = context.service_ranges
        self._services = {
            _network(f"{ip}/{128 if ':' in ip else 32}"): each
            for each in context.services
            for ip in each.routing.cluster_ips
        }
        known = {each.routing.key for each in self._services.values()}
        self._usual = {ip: name for ip, name in _USUAL.items() if name not in known}
        self._match = cache(self._look_up)

    def findings(self) -> Iterator[Finding]:
        objects, kinds = self._snapshot.objects, frozenset(POLICY_TYPES.values())
        on_hosts = {key for key in objects if key[0] is AntreaPolicy and self._is_for_hosts(key)}
        for key, value in objects.items():
            if key[0] is Group:
                yield from self._among(key, [(("spec",), value.spec)], bool(on_hosts))
            elif key[0] in kinds and key not in on_hosts:
                for path, rule in specs.rules(value.spec):
                    name = "from" if path[1] == "ingress" else "to"
                    peers = enumerate(specs.field(rule, name) or ())
                    yield from self._among(key, [((*path, name, at), each) for at, each in peers], False)

    def _is_for_hosts(self, key: ObjectKey) -> bool:
        """Return whether a policy applies to Nodes or ExternalEntities, whose rules can see a ClusterIP."""
        objects = self._snapshot.objects
        targets = [part for path, part in specs.parts(objects[key].spec) if "appliedTo" in path]
        for part in targets[:]:
            groups = (each for each in specs.references(part, key[1]) if each[0] is Group and each in objects)
            targets += (objects[each].spec for each in groups)
        return any(each.node_selector or each.external_entity_selector for each in targets)

    def _among(self, key: ObjectKey, peers: list[tuple[FieldPath, Any]], is_note: bool) -> Iterator[Finding]:
        """Check the peers of one rule. A block is only a note if another peer may do its job."""
        blocks = [
            ((*path, *field), cidr, excepts)
            for path, peer in peers
            for field, cidr, excepts in specs.blocks(peer)
        ]
        for path, cidr, excepts in blocks:
            if match := self._match(cidr):
                others = [other for _, other, _ in blocks if not self._match(other)]
                covered = self._has_endpoints(match, others) or any(
                    self._selects_endpoints(match, peer, key[1]) for _, peer in peers
                )
                yield _finding(key, path, f"{match.text}, so it never matches", match, is_note or covered)
            for index, each in enumerate(excepts):
                if (match := self._match(each)) and match.name:
                    covered = self._has_endpoints(match, [one for one in excepts if not self._match(one)])
                    text = f"{match.text}, so it excepts nothing"
                    yield _finding(key, (*path[:-1], "except", index), text, match, is_note or covered)

    def _look_up(self, cidr: str) -> _Match | None:
        if (network := _network(cidr)) is None:
            return None
        first, last = int(network.network_address), int(network.broadcast_address)
        match = None
        if service := self._services.get(network):
            match = _Match(f"{cidr} is the ClusterIP of {service}", service.routing.key, service)
        elif self._ranges:
            for each in self._ranges:
                if each.version == network.version and each.first <= first and last <= each.last:
                    name = _API if first == last == each.first + 1 else None
                    match = _Match(f"{cidr} is in the range of ClusterIPs", name)
        elif first == last and (name := self._usual.get(str(network.network_address))):
            text = f"{cidr} is probably the ClusterIP of Service {'/'.join(name)}"
            match = _Match(text, name, is_certain=False)
        # NodeLocal DNSCache answers at the ClusterIP of the cluster's DNS.
        if match and first == last and match.name in (None, dns.SERVICE) and dns.has_cache(self._snapshot):
            return None
        return match

    def _has_endpoints(self, match: _Match, cidrs: list[str]) -> bool:
        """Return whether other blocks may have the endpoints. The address of a single Pod is not stable."""
        of_pods = match.name == dns.SERVICE or bool(match.service and match.service.routing.selector)
        return any(not of_pods or each.num_addresses > 1 for each in map(_network, cidrs) if each)

    def _selects_endpoints(self, match: _Match, peer: Any, namespace: str) -> bool:
        if (selector := specs.selector_in(peer, namespace)) is None:
            return bool(getattr(peer, "group", ""))
        if not (match.name and match.service and match.service.routing.selector):
            return match.name != _API or selector.kind != POD
        home = match.name[0]
        return (
            selector.namespace in ("", home)
            and selector.namespaces.matches(self._snapshot.namespaces.get(home, {NAME_LABEL: home}))
            and all(
                each.key not in match.service.routing.selector or each.matches(match.service.routing.selector)
                for each in selector.labels.requirements
            )
        )


def _finding(key: ObjectKey, path: FieldPath, text: str, match: _Match, is_note: bool) -> Finding:
    remedy = "select the Service's Pods, or use toServices in an Antrea policy"
    if match.name == _API:
        remedy = _API_REMEDY
    elif match.service and match.service.routing.selector:
        remedy = f"select {match.service.routing.pods}"
    text = f"{text}; policies see the endpoint's address: {remedy}"
    related = (match.service.key,) if match.service else ()
    return Finding(Check.CLUSTER_IP, key, path, text, is_note or not match.is_certain, related)

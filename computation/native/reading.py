"""Read an Antrea ClusterNetworkPolicy or NetworkPolicy into a `Draft`.

As in Antrea v2.7, a rule's priority is its position in its direction, from 0. No peers means any address. An
egress rule with a named port then also needs the group of all Pods, because each Pod resolves the name
itself. Selectors default to the policy's Namespace, or to all Namespaces in a cluster-scoped policy.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from apis.antrea.policies import AntreaPolicy, AppliedTo, Peer
from apis.antrea.policies import Rule as WrittenRule
from apis.antrea.tiers import tier_name
from apis.controlplane import wire
from apis.labels import EQUALS, NOTHING, Requirement, Selector
from apis.multicluster.names import derived_name
from apis.naming import SERVICE_ACCOUNT_LABEL, group_key
from computation.native.faults import FieldReader, closed_rule
from computation.native.rules import ALL_PODS, Block, Draft, Named, NamespacesPeer, Other, Rule, Target
from computation.populations import Selected
from computation.reading import (
    ANY_ADDRESS,
    SelectorCache,
    Warn,
    encoded_block,
    title_of,
)

ACTIONS: Final = frozenset({"Allow", "Drop", "Reject", "Pass"})
_ANY_PEER: Final = tuple(map(Block, ANY_ADDRESS))


class Reader:
    """Parses Antrea-native policies, and calls ``warn`` for each field that it ignores."""

    def __init__(self, warn: Warn) -> None:
        self._warn = warn
        self._selectors = SelectorCache()

    def read(self, policy: AntreaPolicy) -> Draft:
        """Parse the policy. Raises MalformedObject if it is invalid."""
        draft = self.read_closed(policy)
        if draft.fault is not None:
            raise draft.fault
        return draft

    def read_closed(self, policy: AntreaPolicy) -> Draft:
        """Parse the policy. Invalid rules allow no traffic instead of raising an error."""
        for problem in ignored_peer_fields(policy):
            self._warn(f"{title_of(policy)}: {problem}")
        return _Reading(policy, self._selectors, self._warn).draft()


def ignored_peer_fields(policy: AntreaPolicy) -> Iterator[str]:
    """Describe each peer that combines an ipBlock or fqdn with another field, so that only a part counts.

    Such peers keep the meaning that they have in Antrea v2.7. Any other would change stored policies.
    """
    sides = [(f"ingress[{at}].from", rule.from_) for at, rule in enumerate(policy.spec.ingress or ())]
    sides += [(f"egress[{at}].to", rule.to) for at, rule in enumerate(policy.spec.egress or ())]
    for side, peers in sides:
        for at, peer in enumerate(peers or ()):
            if (peer.ip_block is not None or peer.fqdn) and (conflict := _conflict(peer)):
                yield f"spec.{side}[{at}]: {conflict}, and must be a separate peer"


def _conflict(peer: Peer) -> str:
    """Name the field of the peer that is ignored, in the order of precedence of ``_Reading._rule``."""
    if peer.ip_block is not None and peer.namespaces is not None:
        return f"{'an fqdn or ipBlock' if peer.fqdn else 'an ipBlock'} beside namespaces is ignored"
    if peer.ip_block is not None and peer.fqdn:
        return "an fqdn or selector beside an ipBlock is ignored"
    selectors = (peer.pod_selector, peer.namespace_selector, peer.external_entity_selector, peer.namespaces)
    if any(each is not None for each in selectors):
        return f"a selector beside an {'fqdn' if peer.fqdn else 'ipBlock'} is ignored"
    return ""


class _Reading:
    """The parser state for one policy."""

    def __init__(self, policy: AntreaPolicy, selectors: SelectorCache, warn: Warn) -> None:
        self._policy = policy
        self._home = policy.metadata.namespace
        self._fields = FieldReader(policy, selectors)
        self._selector = self._fields.selector
        self._warn = warn

    def draft(self) -> Draft:
        spec = self._policy.spec
        targets = self._targets(spec.applied_to, "spec.appliedTo")
        invalid_targets = self._fields.faults > 0
        rules: list[Rule] = []
        for name, direction, section in (("ingress", "In", spec.ingress), ("egress", "Out", spec.egress)):
            for index, written in enumerate(section or ()):
                faults = self._fields.faults
                rule = self._rule(written, f"spec.{name}[{index}]", direction, index)
                rules += closed_rule(rule) if invalid_targets or self._fields.faults > faults else (rule,)
        return Draft(tier_name(spec.tier), spec.priority, targets, tuple(rules), self._fields.first_fault)

    def _rule(self, rule: WrittenRule, path: str, direction: str, index: int) -> Rule:
        action = rule.action or "Allow"
        if action not in ACTIONS:
            self._fields.add_fault(f"{path}.action", f"{action!r} is none of {', '.join(sorted(ACTIONS))}")
        others: list[Other] = []
        near: list[NamespacesPeer] = []
        stretched: list[Selected] = []
        peers = (rule.from_ if direction == "In" else rule.to) or ()
        names = b""
        if rule.to_services is not None:
            for service in rule.to_services:
                name = derived_name(service.name) if service.scope == "ClusterSet" else service.name
                names += wire.to_service_field(service.namespace or self._home, name)
        elif not peers:
            others += _ANY_PEER
            if direction == "Out" and any(isinstance(port.port, str) for port in rule.ports or ()):
                others.append(ALL_PODS)
        else:
            side = "from" if direction == "In" else "to"
            for number, peer in enumerate(peers):
                field = f"{path}.{side}[{number}]"
                stretches = direction == "In" and peer.selects_other_clusters
                if peer.fqdn and peer.ip_block is None:
                    names += wire.fqdn_field(peer.fqdn)
                elif peer.namespaces is not None:
                    near.append(self._near(peer, field)._replace(stretched=stretches))
                else:
                    others += self._other(peer, field)
                    if stretches and isinstance(selected := others[-1], Selected):
                        stretched.append(selected)
        return Rule(
            direction,
            index,
            self._targets(rule.applied_to, f"{path}.appliedTo"),
            tuple(others),
            names,
            tuple(near),
            bool(near) and len(near) == len(peers),
            tuple(self._services(rule, path)),
            action,
            rule.enable_logging,
            rule.name,
            tuple(self._layer7(rule, path)),
            rule.log_label,
            tuple(stretched),
        )

    # --- subjects and peers ---

    def _targets(self, targets: tuple[AppliedTo, ...] | None, path: str) -> tuple[Target, ...]:
        return tuple(self._target(target, f"{path}[{index}]") for index, target in enumerate(targets or ()))

    def _target(self, target: AppliedTo, field: str) -> Target:
        if target.service is not None:
            return Selected(target.service.namespace, service=target.service.name)
        return self._who(target, field)

    def _other(self, peer: Peer, field: str) -> list[Other]:
        if peer.ip_block is not None:
            block = encoded_block(self._policy, f"{field}.ipBlock", peer.ip_block, self._warn)
            return [] if block is None else [Block(block)]
        return [self._who(peer, field)]

    def _who(self, entry: AppliedTo | Peer, field: str) -> Target:
        """Return what an entry selects. Precedence (Antrea v2.7): group, ServiceAccount, Nodes, selectors."""
        if entry.group:
            return Named(group_key(self._home, entry.group))
        account = entry.service_account
        if account is not None:  # every Pod has a synthetic label for its ServiceAccount
            label = Requirement(SERVICE_ACCOUNT_LABEL, EQUALS, (account.name,))
            return Selected(account.namespace, Selector((label,)))
        nodes = self._selector(entry.node_selector, f"{field}.nodeSelector")
        if nodes is not None:
            return Selected(nodes=nodes)
        pods, entities = self._members(entry, field)
        namespaces = self._selector(entry.namespace_selector, f"{field}.namespaceSelector")
        # In a namespaced policy an empty entry selects all Pods of the Namespace.
        if pods is None and namespaces is None and entities is None and not self._home:
            self._fields.add_fault(field, "an empty entry selects nothing; use podSelector: {} for all Pods")
            pods = NOTHING
        return Selected("" if namespaces is not None else self._home, pods, namespaces, entities)

    def _members(self, entry: AppliedTo | Peer, field: str) -> tuple[Selector | None, Selector | None]:
        pods = self._selector(entry.pod_selector, f"{field}.podSelector")
        entities = self._selector(entry.external_entity_selector, f"{field}.externalEntitySelector")
        if pods is not None and entities is not None:
            self._fields.add_fault(field, "it selects Pods and ExternalEntities: make two entries of it")
            pods = None  # as in upstream
        return pods, entities

    def _near(self, peer: Peer, field: str) -> NamespacesPeer:
        assert peer.namespaces is not None
        labels = peer.namespaces.same_labels or ()
        if peer.namespaces.match != "Self" and not labels:
            problem = "it must have match: Self or sameLabels with at least one label"
            self._fields.add_fault(f"{field}.namespaces", problem)
        return NamespacesPeer(labels, *self._members(peer, field))

    # --- ports and protocols ---

    def _services(self, rule: WrittenRule, path: str) -> list[bytes]:
        services = []
        for index, port in enumerate(rule.ports or ()):
            sources = port.source_port, port.source_end_port
            services.append(self._fields.port(port, f"{path}.ports[{index}]", sources))
        for protocol in rule.protocols or ():
            icmp, igmp = protocol.icmp, protocol.igmp
            if icmp is not None:
                services.append(wire.icmp_service(icmp.icmp_type, icmp.icmp_code))
            if igmp is not None:
                services.append(wire.igmp_service(igmp.igmp_type, igmp.group_address))
        return services

    def _layer7(self, rule: WrittenRule, path: str) -> list[bytes]:
        protocols = []
        for index, protocol in enumerate(rule.layer7 or ()):
            if protocol.http is not None:
                http = protocol.http
                protocols.append(wire.http_protocol(http.host, http.method, http.path))
            elif protocol.tls is not None:
                protocols.append(wire.tls_protocol(protocol.tls.sni))
            else:
                self._fields.add_fault(f"{path}.l7Protocols[{index}]", "it must have http or tls")
                protocols.append(b"")  # it is still a layer 7 rule
        return protocols

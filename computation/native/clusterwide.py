"""Read a policy of policy.networking.k8s.io into a `Draft`, to be computed like an Antrea-native one.

Tier priorities follow Antrea v2.7. A peer or port from a newer API version fails closed, as the API requires:
it matches nothing in an Allow rule, and turns a Deny or Pass rule into one that denies all traffic.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from apis.controlplane import wire
from apis.kubernetes.clusterpolicies import (
    AdminNetworkPolicy,
    BaselineAdminNetworkPolicy,
    ClusterPolicy,
    Peer,
    Port,
    Protocol,
    Subject,
)
from apis.kubernetes.clusterpolicies import Rule as WrittenRule
from apis.kubernetes.networking import IPBlock, NetworkPolicyPort
from apis.labels import NOTHING
from computation.native.faults import FieldReader, closed_rule
from computation.native.rules import Block, Draft, Other, Rule
from computation.populations import Selected
from computation.reading import (
    ANY_ADDRESS,
    SelectorCache,
    Warn,
    encoded_block,
)

ADMIN: Final = 220  # before most of Antrea's tiers; no Tier may have this priority
ADMIN_V1ALPHA1: Final = 251  # after all of Antrea's tiers except baseline
BASELINE: Final = 254  # after Antrea's baseline tier
_ONLY_PRIORITY: Final = 1  # of the BaselineAdminNetworkPolicy

_ACTIONS: Final = {"Accept": "Allow", "Allow": "Allow", "Deny": "Drop", "Pass": "Pass"}
_ANY_PEER: Final = tuple(map(Block, ANY_ADDRESS))


class ClusterReader:
    """Parses policies of policy.networking.k8s.io, and calls ``warn`` for each field that it ignores."""

    def __init__(self, warn: Warn) -> None:
        self._warn = warn
        self._selectors = SelectorCache()

    def read(self, policy: ClusterPolicy) -> Draft:
        """Parse the policy. Raises MalformedObject if it is invalid."""
        draft = self.read_closed(policy)
        if draft.fault is not None:
            raise draft.fault
        return draft

    def read_closed(self, policy: ClusterPolicy) -> Draft:
        """Parse the policy. Invalid rules allow no traffic instead of raising an error."""
        return _Reading(policy, self._selectors, self._warn).draft()


class _Reading:
    """The parser state for one policy."""

    def __init__(self, policy: ClusterPolicy, selectors: SelectorCache, warn: Warn) -> None:
        self._policy = policy
        self._fields = FieldReader(policy, selectors)
        self._selector = self._fields.selector
        self._warn = warn

    def draft(self) -> Draft:
        tier, priority = self._place()
        subject = self._subject()
        rules = tuple(self._rules(invalid_subject=self._fields.faults > 0))
        return Draft(tier, priority, (subject,), rules, self._fields.first_fault)

    def _place(self) -> tuple[int, float]:
        spec = self._policy.spec
        if isinstance(self._policy, BaselineAdminNetworkPolicy):
            return BASELINE, _ONLY_PRIORITY
        if isinstance(self._policy, AdminNetworkPolicy):
            return ADMIN_V1ALPHA1, spec.priority
        if spec.tier not in ("Admin", "Baseline"):
            self._warn(f"{self._name}: spec.tier {spec.tier!r} is not known here and read as Admin")
        return BASELINE if spec.tier == "Baseline" else ADMIN, spec.priority

    @property
    def _name(self) -> str:
        return f"{self._policy.noun} {self._policy.metadata.name}"

    # --- subjects and peers ---

    def _subject(self) -> Selected:
        found = self._pods(self._policy.spec.subject, "spec.subject")
        if found is None:
            self._fields.add_fault("spec.subject", "it selects nothing: set namespaces or pods")
            return Selected(pods=NOTHING)
        return found

    def _pods(self, who: Subject, field: str) -> Selected | None:
        if who.pods is not None:
            pods = self._selector(who.pods.pod_selector, f"{field}.pods.podSelector")
            places = self._selector(who.pods.namespace_selector, f"{field}.pods.namespaceSelector")
            return Selected(pods=pods, namespaces=places)
        if who.namespaces is not None:
            return Selected(namespaces=self._selector(who.namespaces, f"{field}.namespaces"))
        return None

    def _peer(self, peer: Peer, field: str) -> tuple[list[Other], bytes] | None:
        """Return the peer's selectors or IP blocks and its encoded domain names; None for an unknown kind."""
        pods = self._pods(peer, field)
        if pods is not None:
            return [pods], b""
        if peer.nodes is not None:
            return [Selected(nodes=self._selector(peer.nodes, f"{field}.nodes"), all_addresses=True)], b""
        if peer.networks is not None:
            blocks = [
                encoded_block(self._policy, f"{field}.networks[{index}]", IPBlock(network), self._warn)
                for index, network in enumerate(peer.networks)
            ]
            return [Block(block) for block in blocks if block is not None], b""
        if peer.domain_names is not None:
            return [], b"".join([wire.fqdn_field(name.rstrip(".")) for name in peer.domain_names])
        return None

    # --- rules and ports ---

    def _rules(self, invalid_subject: bool) -> Iterator[Rule]:
        spec = self._policy.spec
        for name, direction, rules in (("ingress", "In", spec.ingress), ("egress", "Out", spec.egress)):
            for index, rule in enumerate(rules or ()):
                if rule.from_ or rule.to:
                    faults = self._fields.faults
                    read = self._rule(rule, f"spec.{name}[{index}]", direction, index)
                    invalid = invalid_subject or self._fields.faults > faults
                    yield from closed_rule(read) if invalid else (read,)

    def _rule(self, rule: WrittenRule, path: str, direction: str, index: int) -> Rule:
        side, peers = ("from", rule.from_) if direction == "In" else ("to", rule.to)
        found = [self._peer(peer, f"{path}.{side}[{number}]") for number, peer in enumerate(peers or ())]
        others = [other for each in found if each is not None for other in each[0]]
        names = b"".join([each[1] for each in found if each is not None])
        action = _ACTIONS.get(rule.action, "Drop")
        written = [self._service(entry, f"{path}.{name}") for name, entry in _traffic(rule)]
        services = [service for service in written if service is not None]
        if None in found or None in written:
            self._warn(f"{self._name}: {path} has a peer or a port of a kind that is not known here")
            if action != "Allow":
                action, others, names, services = "Drop", list(_ANY_PEER), b"", []
            elif written and not services:
                others, names = [], b""
        return Rule(
            direction=direction,
            priority=index,
            targets=(),
            others=tuple(others),
            names=names,
            near=(),
            only_near=False,
            services=tuple(services),
            action=action,
            logging=False,
            name=rule.name,
            layer7=(),
            log_label="",
        )

    def _service(self, entry: Protocol | Port, field: str) -> bytes | None:
        """Return the encoded port, or None for an unknown kind of port."""
        named = entry.destination_named_port if isinstance(entry, Protocol) else entry.named_port
        if named:
            return wire.service(None, named)
        port = _numbers(entry)
        return None if port is None else self._fields.port(port, field)


def _traffic(rule: WrittenRule) -> Iterator[tuple[str, Protocol | Port]]:
    for index, protocol in enumerate(rule.protocols or ()):
        yield f"protocols[{index}]", protocol
    for index, port in enumerate(rule.ports or ()):
        yield f"ports[{index}]", port


def _numbers(entry: Protocol | Port) -> NetworkPolicyPort | None:
    if isinstance(entry, Port):
        if entry.port_number is not None:
            return NetworkPolicyPort(entry.port_number.protocol, entry.port_number.port)
        ports = entry.port_range
        return None if ports is None else NetworkPolicyPort(ports.protocol, ports.start, ports.end)
    for protocol, transport in (("TCP", entry.tcp), ("UDP", entry.udp), ("SCTP", entry.sctp)):
        if transport is not None:
            port = transport.destination_port
            if port is None:
                return NetworkPolicyPort(protocol)
            if port.range is not None:
                return NetworkPolicyPort(protocol, port.range.start, port.range.end)
            return None if port.number is None else NetworkPolicyPort(protocol, port.number)
    return None

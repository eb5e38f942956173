"""Translate a Kubernetes NetworkPolicy into selectors and encoded rules.

As in Antrea v2.7, each rule of the spec gives one Allow rule with priority -1, ingress first. A direction in
``policyTypes`` without rules gets a synthetic rule that isolates: an empty peer, no action and priority 0.
Agents isolate a direction that has rules. Unlike upstream, and as NetworkPolicySpec says, rules of a
direction that ``policyTypes`` omits are ignored. Without ``policyTypes``, which kube-apiserver always sets,
all count.

No peers means any address. An egress rule without peers and with a named port also needs the group of all
Pods, because each Pod resolves the name itself.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import Final

import msgspec

from apis.controlplane import wire
from apis.kubernetes.networking import NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort
from apis.labels import EVERYTHING, Selector, SelectorError
from compat.tuples import field_at
from computation.reading import ANY_ADDRESS, SelectorCache, Warn, encoded_block, encoded_port, malformed

DIRECTIONS: Final = {"Ingress": "In", "Egress": "Out"}
# Limits of the translation cache: the number of specs, and the size of one spec in bytes.
KEPT, KEPT_SIZE = 1024, 1024

_spec_key: Final = msgspec.json.Encoder().encode


class PeerSelectors(msgspec.Struct, frozen=True):
    """The podSelector and namespaceSelector of a NetworkPolicy peer. None means unset."""

    pods: Selector | None
    namespaces: Selector | None

    __getitem__ = field_at


ALL_PODS: Final = PeerSelectors(None, EVERYTHING)


class Rule(msgspec.Struct, frozen=True):
    """A rule whose peers are still selectors. ``action`` is None for the synthetic rule that isolates."""

    direction: str
    peers: tuple[PeerSelectors, ...]
    blocks: tuple[bytes, ...]  # encoded ipBlocks
    services: tuple[bytes, ...]  # encoded; empty: any traffic
    action: str | None

    __getitem__ = field_at


class Translation(msgspec.Struct, frozen=True):
    applied_to: Selector
    peers: tuple[PeerSelectors, ...]  # of all rules
    rules: bytes  # encoded without logging, as a `wire.template` for the names of the peers' groups


class Translator:
    """Translates policies, and calls ``warn`` for each invalid IP block that it skips."""

    def __init__(self, warn: Warn) -> None:
        self._warn = warn
        self._selectors = SelectorCache()
        self._known: dict[bytes, Translation] = {}  # cache by spec, which many Namespaces repeat
        self._skipped = 0  # invalid IP blocks; their specs are not cached, so each policy warns

    def translate(self, policy: NetworkPolicy) -> Translation:
        """Convert the policy to selectors and encoded rules, cached by spec. Raises MalformedObject."""
        key = _spec_key(policy.spec)
        translation = self._known.get(key)
        if translation is None:
            skipped = self._skipped
            translation = self._translate(policy)
            if self._skipped == skipped and len(key) <= KEPT_SIZE:
                if len(self._known) >= KEPT:
                    self._known.clear()
                self._known[key] = translation
        return translation

    def _translate(self, policy: NetworkPolicy) -> Translation:
        spec = policy.spec
        types = spec.policy_types or ()
        for kind in types:
            if kind not in DIRECTIONS:
                raise malformed(policy, "spec.policyTypes", f"{kind!r} is neither Ingress nor Egress")
        entrances = spec.ingress if not types or "Ingress" in types else None
        exits = spec.egress if not types or "Egress" in types else None
        try:
            applied_to = self._selectors.get(spec.pod_selector, "spec.podSelector")
            rules = []
            for index, ingress in enumerate(entrances or ()):
                path = f"spec.ingress[{index}]"
                rules.append(self._rule(policy, path, "In", "from", ingress.peers, ingress.ports))
            for index, egress in enumerate(exits or ()):
                path = f"spec.egress[{index}]"
                rules.append(self._rule(policy, path, "Out", "to", egress.peers, egress.ports))
        except SelectorError as error:
            raise malformed(policy, error.field, str(error)) from None
        if not spec.ingress and "Ingress" in types:
            rules.append(_DENY_IN)
        if not spec.egress and "Egress" in types:
            rules.append(_DENY_OUT)
        peers = tuple([peer for rule in rules for peer in rule.peers])
        return Translation(applied_to, peers, b"".join(map(_template, rules)))

    def _rule(
        self,
        policy: NetworkPolicy,
        path: str,
        direction: str,
        peers_name: str,
        peers: Sequence[NetworkPolicyPeer] | None,
        ports: Sequence[NetworkPolicyPort] | None,
    ) -> Rule:
        services: tuple[bytes, ...] = ()
        named_port = False
        if ports:
            services = tuple(
                encoded_port(policy, f"{path}.ports[{index}]", port) for index, port in enumerate(ports)
            )
            named_port = any(isinstance(port.port, str) for port in ports)
        if not peers:
            all_pods = (ALL_PODS,) if named_port and direction == "Out" else ()
            return Rule(direction, all_pods, ANY_ADDRESS, services, "Allow")
        selectors: list[PeerSelectors] = []
        blocks: list[bytes] = []
        for index, peer in enumerate(peers):
            if peer.ip_block is not None:
                block = encoded_block(
                    policy, f"{path}.{peers_name}[{index}].ipBlock", peer.ip_block, self._warn
                )
                if block is None:
                    self._skipped += 1
                else:
                    blocks.append(block)
                continue
            pods, namespaces = peer.pod_selector, peer.namespace_selector
            field = f"{path}.{peers_name}[{index}]"
            if pods is None and namespaces is None:
                raise malformed(policy, field, "a peer must have podSelector, namespaceSelector or ipBlock")
            selectors.append(
                PeerSelectors(
                    None if pods is None else self._selectors.get(pods, field + ".podSelector"),
                    None
                    if namespaces is None
                    else self._selectors.get(namespaces, field + ".namespaceSelector"),
                )
            )
        return Rule(direction, tuple(selectors), tuple(blocks), services, "Allow")


_DENY_IN: Final = Rule("In", (), (), (), None)
_DENY_OUT: Final = Rule("Out", (), (), (), None)
# Placeholder with the length of a group name. No encoded text, number or address contains this sequence.
_HOLE: Final = b"\xff" * 36


def _template(rule: Rule) -> bytes:
    encode = _encode if rule.blocks or len(rule.peers) + len(rule.services) > 8 else _encode_common
    return encode(rule.direction, len(rule.peers), rule.blocks, rule.services, rule.action)


def _encode(
    direction: str, groups: int, blocks: tuple[bytes, ...], services: tuple[bytes, ...], action: str | None
) -> bytes:
    peers = wire.delimited(b"\x0a", _HOLE) * groups + wire.peer((), blocks)
    encoded = wire.rule_field(direction, peers, services, 0 if action is None else -1, action, False)
    return wire.template(encoded.split(_HOLE))


_encode_common: Final = lru_cache(256)(_encode)

"""Keep a separate FQDN cache for each Namespace.

A Pod chooses its DNS server, so a response applies only to the Pods of its own Namespace, even under a
cluster-scoped policy. The results of the agent's own queries go into a shared cache and apply to all Pods.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from itertools import chain, zip_longest
from typing import NamedTuple

from agent.core.policies.fqdn_cache import MAX_ADDRESSES, MAX_NAMES, FQDNCache
from agent.core.policies.objects import Member, Rule
from agent.net.model import IPAddress, PolicyRule
from runtime.quota import Usage

Lookup = Callable[[tuple[str, ...]], frozenset[IPAddress]]  # the addresses for a rule's patterns
SHARED = "*"  # stands for the shared cache, in place of a Namespace
NODE_FACTOR = 2  # the Node's limit, as a multiple of one Namespace's


class Scope(NamedTuple):
    """The key of an FQDN cache. Each Namespace has one for its own rules and one for cluster-scoped rules."""

    namespace: str
    cluster_scoped: bool


class NamespaceNames:
    def __init__(self, shared: FQDNCache) -> None:
        self.shared = shared
        self.max_names = MAX_NAMES  # of one scope
        self.max_addresses = MAX_ADDRESSES
        self.caches: dict[Scope, FQDNCache] = {}
        self._scopes: dict[str, set[Scope]] = {}  # by rule
        # Called for each cache that takes a response, with its Namespace or SHARED, the name and the TTLs.
        self.on_learned: Callable[[str, str, Mapping[IPAddress, float]], None] = lambda *_: None

    def __len__(self) -> int:
        return len(set(self.shared).union(*self.caches.values()))

    # --- rules ---

    def resolve(
        self, rule: Rule, targets: list[Member], resolve: Callable[[list[Member], Lookup], list[PolicyRule]]
    ) -> list[PolicyRule]:
        """Return a rule's datapath rules. An FQDN rule is resolved separately for each target Namespace."""
        if not rule.peer.fqdns:
            return resolve(targets, self.shared.addresses)
        by_scope: defaultdict[Scope, list[Member]] = defaultdict(list)
        for member in targets:
            namespace, _ = member.interface_key or ("", "")
            by_scope[Scope(namespace, not rule.policy.namespace)].append(member)
        self._select(rule.id, rule.peer.fqdns, set(by_scope))
        return [
            replace(variant, id=f"{variant.id}/@{scope.namespace}")
            if scope.namespace not in ("", rule.policy.namespace)
            else variant
            for scope, members in by_scope.items()
            for variant in resolve(members, partial(self._addresses, scope))
        ]

    def retain(self, rules: Container[str]) -> None:
        """Stop tracking the domain names of the rules that are not in ``rules``."""
        for rule in [rule for rule in self._scopes if rule not in rules]:
            self._select(rule, (), set())

    def _select(self, rule: str, patterns: Iterable[str], scopes: set[Scope]) -> None:
        before = self._scopes.pop(rule, set())
        for scope in scopes - before:
            if scope not in self.caches:
                self.caches[scope] = self.shared.sibling(self.max_names, self.max_addresses)
            self.caches[scope].select(rule, patterns)
        for scope in before - scopes:
            self.caches[scope].unselect(rule)
            if not self.caches[scope].has_rules:
                del self.caches[scope]
        if scopes:
            self._scopes[rule] = scopes

    def _addresses(self, scope: Scope, patterns: tuple[str, ...]) -> frozenset[IPAddress]:
        return self.shared.addresses(patterns) | self.caches[scope].addresses(patterns)

    # --- responses; each method returns the rules whose addresses have changed ---

    def learn(
        self, namespace: str, name: str, addresses: Mapping[IPAddress, float], version: int = 0
    ) -> set[str]:
        """Record a response that a Pod of the Namespace has received."""
        return self._update(self._caches_of(namespace), name, addresses, version)

    def refresh(self, name: str, addresses: Mapping[IPAddress, float], version: int = 0) -> set[str]:
        """Record the result of the agent's own DNS query, but only for a name that is already cached."""
        caches = [
            (scope.namespace, cache) for scope, cache in self.caches.items() if cache.has_addresses(name)
        ]
        if name in self.shared:
            caches.append((SHARED, self.shared))
        return self._update(caches, name, addresses, version)

    def restore(self, namespace: str, name: str, addresses: Mapping[IPAddress, float]) -> set[str]:
        """Add stored addresses, with their remaining TTLs, to the caches of a Namespace or to SHARED."""
        caches = [(SHARED, self.shared)] if namespace == SHARED else self._caches_of(namespace)
        return self._within_limits(set[str]().union(*(cache.restore(name, addresses) for _, cache in caches)))

    def _caches_of(self, namespace: str) -> list[tuple[str, FQDNCache]]:
        scopes = (Scope(namespace, cluster_scoped) for cluster_scoped in (False, True))
        return [(namespace, self.caches[scope]) for scope in scopes if scope in self.caches]

    def _update(
        self,
        caches: list[tuple[str, FQDNCache]],
        name: str,
        addresses: Mapping[IPAddress, float],
        version: int,
    ) -> set[str]:
        changed: set[str] = set()
        for namespace, cache in caches:
            changed |= cache.learn(name, addresses, version)
            if addresses and name in cache:
                self.on_learned(namespace, name, cache.ttls(addresses))
        return self._within_limits(changed)

    def _within_limits(self, changed: set[str]) -> set[str]:
        if changed:
            changed |= self._shrink(len, self.max_names) | self._shrink(_address_count, self.max_addresses)
        return changed

    def _shrink(self, size: Callable[[FQDNCache], int], limit: int) -> set[str]:
        """Evict from the largest cache until the Node-wide limit is met, so that caches share it equally."""
        changed: set[str] = set()
        caches = self.caches.values()
        while sum(map(size, caches)) > NODE_FACTOR * limit and (evicted := max(caches, key=size).evict()):
            changed |= evicted
        return changed

    # --- all caches as one ---

    def ends(self) -> Iterator[tuple[str, bool, float]]:
        """Yield (name, whether a rule names it exactly, earliest expiry or 0) for the names in all caches.

        The caches are interleaved, so that one Namespace's slow names do not delay the queries of others.
        """
        shared = {name: (exact, end) for name, exact, end in self.shared.ends()}
        merged: dict[str, tuple[bool, float]] = {}
        turns = zip_longest(*(cache.ends() for cache in self.caches.values()))
        for name, exact, end in filter(None, chain.from_iterable(turns)):
            named, first = merged.get(name) or shared.pop(name, (exact, end))
            merged[name] = named, min(first, end) if end else first
        return ((name, exact, end) for name, (exact, end) in (merged | shared).items())

    def entries(self) -> list[tuple[str, IPAddress, float]]:
        """Return (domain name, address, remaining TTL in seconds) from all caches, including duplicates."""
        return [entry for cache in (self.shared, *self.caches.values()) for entry in cache.entries()]

    def name_usage(self) -> Usage:
        return self._usage(len, self.max_names)

    def address_usage(self) -> Usage:
        return self._usage(_address_count, self.max_addresses)

    def _usage(self, size: Callable[[FQDNCache], int], limit: int) -> Usage:
        used = Counter[str]()
        for scope, cache in self.caches.items():
            used[scope.namespace] += size(cache)
        return Usage(used.total(), NODE_FACTOR * limit, max(used.values(), default=0))


def _address_count(cache: FQDNCache) -> int:
    return cache.address_count

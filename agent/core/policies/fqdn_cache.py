"""Cache the addresses of the domain names in ``fqdn`` rules (Antrea v2.7).

Addresses come from DNS responses to Pods and to the agent. An address is removed only when its TTL has
expired and a response omits it, so a DNS outage removes nothing. Names are tracked while a rule selects them.
Those selected only by wildcards are limited in number, with LRU eviction.

There is no I/O: the caller passes the affected rules to the policy controller.
"""

from __future__ import annotations

import heapq
import operator
from collections import Counter, OrderedDict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from agent.net.model import IPAddress
from apis.wildcards import Wildcard
from runtime.loopclock import loop_time

MAX_NAMES = 10_000  # selected only by wildcards
MAX_NAMES_PER_WILDCARD = 1024
# Each address is a flow, and a DNS server can return any number of them.
MAX_ADDRESSES_PER_NAME = 8192  # more than the largest A and AAAA responses together
ADDRESSES_WHEN_FULL = 256  # of a name, in a full cache that has nothing left to evict
MAX_ADDRESSES = 50_000
LONGEST = 7 * 86400.0  # maximum TTL in seconds


@dataclass(slots=True)
class _Name:
    """A cached name: each address's expiry, the matching wildcards, and whether a rule names it exactly.

    ``expires`` is replaced and never modified, so a thread may read it.
    """

    expires: dict[IPAddress, float] = field(default_factory=dict)
    wildcards: set[str] = field(default_factory=set)
    exact: bool = False
    restored: float | None = None  # when it was read from the disk; None once a response has updated it


@dataclass(frozen=True, slots=True)
class Expiries:
    """The expiry of each address by domain name, and the time of the snapshot, both on the cache's clock."""

    now: float
    names: Mapping[str, Mapping[IPAddress, float]]


class FQDNCache:
    def __init__(self, minimum_ttl: int = 0, clock: Callable[[], float] = loop_time) -> None:
        """Create an empty cache. ``minimum_ttl`` is the lower bound on TTLs in seconds (fqdnCacheMinTTL)."""
        self._minimum = minimum_ttl
        self._clock = clock
        self._names: OrderedDict[str, _Name] = OrderedDict()  # least recently updated first
        self._rules: dict[str, set[str]] = {}  # pattern → rules
        self._patterns: dict[str, tuple[str, ...]] = {}  # rule → its patterns
        self._wildcards: dict[str, tuple[Wildcard, OrderedDict[str, None]]] = {}  # and the names selected
        self._brought_in = 0  # names that no rule names exactly
        self._addresses = 0  # of all names
        self.evicted = Counter(selector_limit=0, total_limit=0)
        self._max_names: int | None = None  # instead of MAX_NAMES
        self._max_addresses: int | None = None

    def sibling(self, max_names: int, max_addresses: int) -> FQDNCache:
        """Return an empty cache with these limits that shares this one's settings and eviction counters."""
        made = FQDNCache(self._minimum, self._clock)
        made.evicted, made._max_names, made._max_addresses = self.evicted, max_names, max_addresses
        return made

    def __len__(self) -> int:
        return len(self._names)

    def __iter__(self) -> Iterator[str]:
        return iter(self._names)

    def __contains__(self, name: str) -> bool:
        return name in self._names

    def has_addresses(self, name: str) -> bool:
        return name in self._names and bool(self._names[name].expires)

    @property
    def has_rules(self) -> bool:
        return bool(self._patterns)

    @property
    def address_count(self) -> int:
        return self._addresses

    # --- rules ---

    def select(self, rule: str, patterns: Iterable[str]) -> None:
        """Register a rule's patterns: exact names, or wildcards in which * matches anything."""
        self._patterns[rule] = tuple(pattern.lower().rstrip(".") for pattern in patterns)
        for pattern in self._patterns[rule]:
            rules = self._rules.setdefault(pattern, set())
            if not rules:
                self._begin(pattern)
            rules.add(rule)

    def unselect(self, rule: str) -> None:
        """Unregister a rule's patterns."""
        for pattern in dict.fromkeys(self._patterns.pop(rule, ())):
            rules = self._rules[pattern]
            rules.discard(rule)
            if not rules:
                del self._rules[pattern]
                self._end(pattern)

    def _begin(self, pattern: str) -> None:
        if "*" not in pattern:
            if pattern not in self._names:
                self._add(pattern, self._selecting(pattern))
            self._names[pattern].exact = True
            self._brought_in -= 1
            return
        wildcard = Wildcard(pattern)
        matched = OrderedDict((name, None) for name in self._names if wildcard.selects(name))
        self._wildcards[pattern] = (wildcard, matched)
        for name in matched:
            self._names[name].wildcards.add(pattern)

    def _end(self, pattern: str) -> None:
        if "*" not in pattern:
            self._names[pattern].exact = False
            self._brought_in += 1
            self._forget_unselected(pattern)
            return
        for name in self._wildcards.pop(pattern)[1]:
            self._names[name].wildcards.discard(pattern)
            self._forget_unselected(name)

    def _forget_unselected(self, name: str) -> None:
        known = self._names[name]
        if not known.exact and not known.wildcards:
            del self._names[name]
            self._brought_in -= 1
            self._addresses -= len(known.expires)

    def addresses(self, patterns: Iterable[str]) -> frozenset[IPAddress]:
        """Return the cached addresses of all names that match the patterns."""
        found: set[IPAddress] = set()
        for pattern in patterns:
            pattern = pattern.lower().rstrip(".")
            names: Iterable[str] = self._wildcards[pattern][1] if pattern in self._wildcards else (pattern,)
            for name in names:
                if name in self._names:
                    found.update(self._names[name].expires)
        return frozenset(found)

    # --- DNS responses ---

    def learn(self, name: str, addresses: Mapping[IPAddress, float], version: int = 0) -> set[str]:
        """Record a response's addresses and TTLs, and return the rules whose addresses changed. Expired
        addresses of the IP family ``version`` are removed.
        """
        return self._learn(name, addresses, version, restored=False)

    def ttls(self, addresses: Mapping[IPAddress, float]) -> dict[IPAddress, float]:
        """Return the TTLs for which ``learn`` keeps a response's addresses."""
        return {ip: self._bounded(seconds) for ip, seconds in addresses.items()}

    def _bounded(self, seconds: float) -> float:
        return max(min(seconds, LONGEST), self._minimum)

    def restore(self, name: str, addresses: Mapping[IPAddress, float]) -> set[str]:
        """Like ``learn``, for stored addresses and their remaining TTLs, to which no minimum applies.

        The name is due for a query at once, because Pods may have resolved it while no agent ran.
        """
        return self._learn(name, addresses, 0, restored=True)

    def _learn(
        self, name: str, addresses: Mapping[IPAddress, float], version: int, restored: bool
    ) -> set[str]:
        concerned: set[str] = set()
        if name not in self._names:
            wildcards = self._selecting(name)
            if not wildcards or not addresses:
                return concerned
            concerned = self._bring_in(name, wildcards)
        return concerned | self._update(name, addresses, version, restored)

    def _update(
        self, name: str, addresses: Mapping[IPAddress, float], version: int, restored: bool
    ) -> set[str]:
        known, now = self._names[name], self._clock()
        known.restored = now if restored else None
        self._names.move_to_end(name)
        for wildcard in known.wildcards:
            self._wildcards[wildcard][1].move_to_end(name)
        before = known.expires
        after = before.copy()  # unlike a comprehension, this does not hash each address again
        for ip, end in before.items():
            if end <= now and ip.version == version:
                del after[ip]
        for ip, seconds in addresses.items():
            ttl = self._bounded(seconds)
            after[ip] = max(now + (min(ttl, seconds) if restored else ttl), after.get(ip, 0.0))
        limit = self._max_addresses or MAX_ADDRESSES
        self._store(known, after, min(MAX_ADDRESSES_PER_NAME, limit))
        concerned = self._rules_of(name) if set(known.expires) != set(before) else set()
        while self._addresses > limit and (evicted := self.evict()):
            concerned |= evicted
        if self._addresses > limit and known.exact:
            self._store(known, known.expires, max(ADDRESSES_WHEN_FULL, len(before)))
        return concerned

    def _store(self, known: _Name, expires: dict[IPAddress, float], limit: int) -> None:
        """Keep the ``limit`` addresses that expire last."""
        if len(expires) > limit:
            expires = dict(heapq.nlargest(limit, expires.items(), key=operator.itemgetter(1)))
        self._addresses += len(expires) - len(known.expires)
        known.expires = expires

    def evict(self) -> set[str]:
        """Evict the oldest name that only wildcards select, if there is one. Return its rules."""
        return self._evict(self._names, "total_limit")

    def _bring_in(self, name: str, wildcards: set[str]) -> set[str]:
        """Add a name that only wildcards select. Return the rules affected by any evictions."""
        concerned: set[str] = set()
        for wildcard in wildcards:
            matched = self._wildcards[wildcard][1]
            if len(matched) >= MAX_NAMES_PER_WILDCARD:
                concerned |= self._evict(matched, "selector_limit")
        if self._brought_in >= (self._max_names or MAX_NAMES):
            concerned |= self.evict()
        self._add(name, wildcards)
        return concerned

    def _add(self, name: str, wildcards: set[str]) -> None:
        self._names[name] = _Name(wildcards=wildcards)
        self._brought_in += 1
        for wildcard in wildcards:
            self._wildcards[wildcard][1][name] = None

    def _selecting(self, name: str) -> set[str]:
        return {pattern for pattern, (wildcard, _) in self._wildcards.items() if wildcard.selects(name)}

    def _evict(self, names: Iterable[str], reason: str) -> set[str]:
        oldest = next((name for name in names if not self._names[name].exact), None)
        if oldest is None:
            return set()
        self.evicted[reason] += 1
        concerned = self._rules_of(oldest)
        gone = self._names.pop(oldest)
        self._addresses -= len(gone.expires)
        for wildcard in gone.wildcards:
            del self._wildcards[wildcard][1][oldest]
        self._brought_in -= 1
        return concerned

    def _rules_of(self, name: str) -> set[str]:
        known = self._names[name]
        patterns = [*known.wildcards, *((name,) if known.exact else ())]
        return set().union(*(self._rules[pattern] for pattern in patterns))

    # --- queries ---

    def ends(self) -> Iterator[tuple[str, bool, float]]:
        """Yield (name, whether a rule names it exactly, earliest expiry or 0) for each cached domain name.

        The least recently updated name comes first. A restored name counts as expired.
        """
        for name, known in self._names.items():
            end = min(known.expires.values(), default=0.0)
            yield name, known.exact, end if known.restored is None else min(end, known.restored)

    def expiries(self) -> Expiries:
        return Expiries(self._clock(), {name: known.expires for name, known in self._names.items()})

    def known(self) -> dict[str, tuple[IPAddress, ...]]:
        """Return the cached IPs by domain name, omitting names without any."""
        return {name: tuple(known.expires) for name, known in self._names.items() if known.expires}

    def entries(self) -> Iterator[tuple[str, IPAddress, float]]:
        """Yield (name, address, remaining TTL in seconds)."""
        now = self._clock()
        for name, known in self._names.items():
            for ip, end in known.expires.items():
                yield name, ip, end - now

"""Remember which domain name each local Pod resolved to an address, and when.

Each Pod has its own bounded cache, so it can neither evict nor change the names of another Pod.
"""

from __future__ import annotations

import time
from collections import OrderedDict
from typing import NamedTuple

from agent.features.flowexport.history import Pod
from agent.net import dns
from apis.flow.domains import is_domain_name

MAX_ENTRIES = 1024  # per Pod
MAX_PER_ADDRESS = 32
TTL_GRACE = 600.0  # seconds; clients often use an address after its TTL
# The agent reads a copy of the response, so the Pod may connect first. These are the seconds between the two.
USUAL_LAG, MAX_LAG = 0.02, 2.0


class _Entry(NamedTuple):
    name: str
    since: float
    until: float


class _PodCache:
    def __init__(self) -> None:
        self._entries: OrderedDict[bytes, list[_Entry]] = OrderedDict()  # the oldest first, at both levels
        self._size = 0

    def add(self, address: bytes, entry: _Entry) -> None:
        entries = self._entries.setdefault(address, [])
        self._entries.move_to_end(address)
        if entries and entries[-1].name == entry.name and entry.since <= entries[-1].until:
            entries[-1] = _Entry(entry.name, entries[-1].since, entry.until)
            return
        entries.append(entry)
        if len(entries) > MAX_PER_ADDRESS:
            del entries[0]
        else:
            self._size += 1
        if self._size > MAX_ENTRIES:
            self._size -= len(self._entries.popitem(last=False)[1])

    def at(self, address: bytes, moment: float) -> str:
        entries = self._entries.get(address, [])
        for entry in reversed(entries):
            if entry.since - USUAL_LAG <= moment <= entry.until:
                return entry.name
        if len(entries) == MAX_PER_ADDRESS:  # the right entry may have been evicted
            return ""
        return next((each.name for each in entries if moment < each.since <= moment + MAX_LAG), "")


class DomainNames:
    def __init__(self, retention: float) -> None:
        """``retention`` is how many seconds a deleted Pod's names stay, for its last connections."""
        self._retention = retention
        self._pods: dict[Pod, _PodCache] = {}
        self._deleted: OrderedDict[Pod, float] = OrderedDict()  # with the time, the oldest first

    def learn(self, pod: Pod, answer: dns.Answer) -> None:
        """Record a response that the Pod has received."""
        if not answer.addresses:
            return
        # An invalid name still replaces the earlier name of its addresses.
        name, now = answer.name if is_domain_name(answer.name) else "", time.monotonic()
        self._deleted.pop(pod, None)  # it has a new sandbox
        cache = self._pods.setdefault(pod, _PodCache())
        for address, ttl in answer.addresses.items():
            cache.add(address.packed, _Entry(name, now, now + ttl + TTL_GRACE))

    def at(self, pod: Pod, address: bytes, moment: float) -> str:
        """Return the name that the Pod had last resolved to the address at a monotonic time, or ""."""
        cache = self._pods.get(pod)
        return cache.at(address, moment) if cache else ""

    def retire(self, pod: Pod) -> None:
        """Note that a Pod is deleted, and forget the Pods whose retention has ended."""
        now = time.monotonic()
        while self._deleted and next(iter(self._deleted.values())) < now - self._retention:
            self._pods.pop(self._deleted.popitem(last=False)[0], None)
        self._deleted.setdefault(pod, now)

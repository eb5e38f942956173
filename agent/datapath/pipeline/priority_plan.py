"""Fit the rules of a table that needs more OpenFlow priorities than it has.

Policies of different Namespaces apply to different Pods, so their order among each other does not matter.
Between two cluster-scoped rules, all Namespaces can therefore use the same priorities:

    cluster      c1          c2
    Namespace a     a1 a2 a3    a4
    Namespace b     b1 b2       b3 b4

If that is not enough, each Namespace keeps the same number of its first places, as many as fit. Its other
places overflow: they get one priority together in each gap, where their rules fail closed. No rule changes
sides with a cluster-scoped rule, so at least half of the table is always available to those.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Generator, Sequence
from typing import NamedTuple

from agent.net.model import Precedence
from runtime.quota import CLUSTER

Claim = tuple[Precedence, str]  # a rule precedence, and a Namespace that has rules with it
STEP = 1000  # claims between two yields


class Plan(NamedTuple):
    places: dict[Claim, Precedence]  # the place whose priority each claim uses
    overflow: set[Claim]


def plan(claims: Sequence[Claim], capacity: int) -> Generator[None, None, Plan]:
    """Fit rules into ``capacity`` OpenFlow priorities, with the largest possible share for each Namespace.

    ``claims`` are sorted, distinct (precedence, Namespace) pairs.
    """
    best, size = yield from _assign(claims, len(claims), capacity)
    if size <= capacity:
        return best
    fits, too_many = 0, capacity + 1
    while too_many - fits > 1:
        share = (fits + too_many) // 2
        _, size = yield from _assign(claims, share, capacity)
        fits, too_many = (share, too_many) if size <= capacity else (fits, share)
    best, _ = yield from _assign(claims, fits, capacity)
    return best


def _assign(claims: Sequence[Claim], share: int, capacity: int) -> Generator[None, None, tuple[Plan, int]]:
    """Return the plan that allows each Namespace ``share`` precedences, and how many priorities it needs."""
    slots: list[Precedence] = []  # one for each priority
    chosen: list[int] = []  # the slot of each claim
    overflow: set[Claim] = set()
    kept = Counter[str]()
    cluster_place: Precedence | None = None
    gap = 0  # the first slot after ``cluster_place``
    next_slot: dict[str, int] = {}
    for index, claim in enumerate(claims):
        place, namespace = claim
        if namespace == CLUSTER:
            slot = len(slots)
            cluster_place, gap, next_slot = place, slot + 1, {}
        elif place == cluster_place:
            slot = gap - 1
        else:
            slot = next_slot.get(namespace, gap)
            if kept[namespace] < share:
                kept[namespace] += 1
                next_slot[namespace] = slot + 1
            else:
                overflow.add(claim)
        if slot == len(slots):
            slots.append(place)
        chosen.append(slot)
        if not index % STEP:
            yield
    places: dict[Claim, Precedence] = {}
    for index, (claim, slot) in enumerate(zip(claims, chosen, strict=True)):
        places[claim] = slots[min(slot, capacity - 1)]
        if len(slots) > capacity and slot >= capacity - 1:  # the rest of the table shares its last priority
            overflow.add(claim)
        if not index % STEP:
            yield
    return Plan(places, overflow), len(slots)

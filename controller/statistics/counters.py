"""What agents count: the traffic that policies have let through, and how far apart nodes are.

Everything is in memory and starts anew when no replica was left: a policy's statistics say since when they
count. Each replica adds up what it is told itself, and knows the sums of the others: all have the same total.
"""

from __future__ import annotations

import bisect
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec

from apiserver.errors import bad_request
from apiserver.pace import in_order
from apiserver.resources import Object
from controller.api.written import now_text
from controller.replicas.exchange import Exchange, Key, Topic

_COUNTERS: Final = ("packets", "bytes", "sessions")
_Counters = dict[str, int]
PROCESSES: Final = 32  # whose sums are kept for a policy: those of older ones lapse
BEGINNINGS: Final = 4  # of a node: after that the sums of the oldest one lapse
FEW: Final = 16  # sums of a policy: more are not added up each time that somebody asks
MOST_NODES: Final = 100_000


@dataclass(slots=True)
class _Sum:
    """What one replica was told of a policy, by rule (the name "" : the policy as a whole)."""

    stamp: int = 0
    total: Object = field(default_factory=dict)
    rules: dict[str, Object] = field(default_factory=dict)

    def add(self, other: _Sum, sign: int = 1) -> None:
        _count(self.total, other.total, sign)
        for name, counters in other.rules.items():
            _count(self.rules.setdefault(name, {}), counters, sign)


@dataclass(slots=True)
class _Policy:
    namespace: str
    name: str
    uid: str
    since: str
    sums: dict[str, _Sum] = field(default_factory=dict)  # by replica, or by node and beginning
    places: list[str] = field(default_factory=list)  # the keys of ``sums``, in order
    whole: _Sum | None = None  # of all sums, once they are more than a few

    def put(self, place: str, one: _Sum) -> None:
        """Those of long ago make room."""
        is_new = place not in self.sums
        self._set(place, one)
        if is_new:
            node, of_node, _ = place.partition("/")
            if of_node:
                first, end = (bisect.bisect_left(self.places, node + mark) for mark in "/0")  # 0 follows /
                alike, most = self.places[first:end], BEGINNINGS
            else:
                alike, most = [other for other in self.places if "/" not in other], PROCESSES
            if len(alike) > most:
                self.places.remove(alike[0])
                lapsed = self.sums.pop(alike[0])
                if self.whole is not None:
                    self.whole.add(lapsed, -1)

    def add(self, place: str, more: _Sum) -> None:
        if place not in self.sums:
            self._set(place, _Sum())
        self.sums[place].stamp = more.stamp
        self.sums[place].add(more)
        if self.whole is not None:
            self.whole.add(more)

    def _set(self, place: str, one: _Sum) -> None:
        before = self.sums.get(place)
        self.sums[place] = one
        if before is None:
            bisect.insort(self.places, place)
        if self.whole is not None:
            self.whole.add(one)
            if before is not None:
                self.whole.add(before, -1)
        elif len(self.sums) > FEW:
            self.whole = self._added_up()

    def _added_up(self) -> _Sum:
        whole = _Sum()
        for one in self.sums.values():
            whole.add(one)
        return whole

    def document(self) -> Object:
        place = {"namespace": self.namespace} if self.namespace else {}
        metadata = {"name": self.name, **place, "uid": self.uid, "creationTimestamp": self.since}
        if not self.sums:  # as of most policies in a long list
            return {"metadata": metadata, "trafficStats": {}}
        whole = self.whole or self._added_up()
        names: dict[str, Object] = {}  # in an order that all replicas agree on
        for each in self.places:
            names |= self.sums[each].rules
        found: Object = {"metadata": metadata, "trafficStats": _counters(whole.total)}
        if names:
            found["ruleTrafficStats"] = [
                {"name": name, "trafficStats": _counters(whole.rules[name])} for name in names
            ]
        return found


class PolicyStatistics:
    """One entry for each policy of a kind that exists; reports about others are dropped.

    ``enabled``: the feature gate NetworkPolicyStats, without which nothing is kept. ``topic`` names the kind
    among replicas."""

    def __init__(self, enabled: bool = True, exchange: Exchange | None = None, topic: str = "") -> None:
        self._enabled = enabled
        self._exchange = exchange or Exchange()
        self._topic = topic
        self._by_key: dict[tuple[str, str], _Policy] = {}
        self._by_uid: dict[str, _Policy] = {}

    def check(self) -> None:
        """Raises BadRequest where the feature is disabled."""
        if not self._enabled:
            raise bad_request("feature NetworkPolicyStats disabled")

    def seen(self, key: Key, policy: Any) -> None:
        """A policy as it is now; None when it is gone."""
        if policy is None:
            self.gone(*key)
        else:
            self.exists(*key, policy.metadata.uid)

    def exists(self, namespace: str, name: str, uid: str) -> None:
        if not self._enabled:
            return
        known = self._by_key.get((namespace, name))
        if known is not None and known.uid == uid:
            return
        self.gone(namespace, name)
        self._by_key[(namespace, name)] = self._by_uid[uid] = _Policy(namespace, name, uid, now_text())
        self._exchange.tell(self._topic, (uid, ""))

    def gone(self, namespace: str, name: str) -> None:
        policy = self._by_key.pop((namespace, name), None)
        if policy is not None:
            self._by_uid.pop(policy.uid, None)

    def add(self, reports: Iterable[Mapping[str, Any]]) -> None:
        """Add what one node has counted since its last report: of a policy, or of each of its rules by
        name."""
        replica = self._exchange.name
        for report in reports:
            policy = self._by_uid.get((report.get("networkPolicy") or {}).get("uid", ""))
            if policy is None:
                continue
            total = report.get("trafficStats") or {}
            more = _Sum(self._exchange.stamp(), _counters(total))
            if not total.get("bytes"):  # agents of old count policies as a whole
                for rule in report.get("ruleTrafficStats") or ():
                    more.rules[rule.get("name", "")] = _counters(rule.get("trafficStats"))
            for counters in more.rules.values():
                _count(more.total, counters)
            policy.add(replica, more)
            self._exchange.tell(self._topic, (policy.uid, replica))

    def take(self, node: str, beginning: str, reports: Iterable[Mapping[str, Any]]) -> None:
        """What a node has counted in all since it began, of the rules that are named. It counts from zero
        under another ``beginning``."""
        place = f"{node}/{beginning}"
        for report in reports:
            policy = self._by_uid.get((report.get("networkPolicy") or {}).get("uid", ""))
            if policy is None:
                continue
            one = _Sum(self._exchange.stamp(), {}, dict(getattr(policy.sums.get(place), "rules", {})))
            for rule in report.get("ruleTrafficStats") or ():
                one.rules[rule.get("name", "")] = _counters(rule.get("trafficStats"))
            for counters in (report.get("trafficStats") or {}, *one.rules.values()):
                _count(one.total, counters)
            policy.put(place, one)
            self._exchange.tell(self._topic, (policy.uid, place))

    def get(self, namespace: str, name: str) -> Object | None:
        policy = self._by_key.get((namespace, name))
        return None if policy is None else policy.document()

    def traffic(self, uid: str) -> Object | None:
        policy = self._by_uid.get(uid)
        return (
            None
            if policy is None
            else {key: value for key, value in policy.document().items() if key != "metadata"}
        )

    async def names(self, namespace: str = "") -> list[tuple[str, str]]:
        """In order; of all namespaces, or of one."""
        keys = self._by_key
        return await in_order([key for key in keys if key[0] == namespace] if namespace else keys)

    # --- between replicas (controller.replicas.exchange.Topic): (policy, replica) has a sum, and (policy, "")
    # says since when there are any ---

    def keys(self) -> Iterator[Key]:
        for policy in list(self._by_uid.values()):
            yield from [(policy.uid, replica) for replica in ("", *policy.sums)]

    def word(self, key: Key) -> tuple[int, Any] | None:
        uid, replica = key
        policy = self._by_uid.get(uid)
        if policy is None:
            return None
        if not replica:
            return 0, policy.since
        one = policy.sums.get(replica)
        return None if one is None else (one.stamp, [one.total, one.rules])

    def learn(self, key: Key, stamp: int, value: Any) -> bool | None:
        uid, replica = key
        policy = self._by_uid.get(uid)
        if policy is None:
            return None
        if not replica:
            since = msgspec.convert(value, str)
            earlier = since < policy.since
            policy.since = min(since, policy.since)
            return earlier
        known = policy.sums.get(replica)
        if known is not None and known.stamp >= stamp:
            return False
        policy.put(replica, _Sum(stamp, *msgspec.convert(value, tuple[_Counters, dict[str, _Counters]])))
        return replica in policy.sums


def _counters(document: Mapping[str, Any] | None) -> Object:
    found: Object = {}
    _count(found, document or {})
    return found


def _count(counters: Object, more: Mapping[str, Any], sign: int = 1) -> None:
    for counter in _COUNTERS:
        amount = int(more.get(counter) or 0)
        if amount:
            counters[counter] = counters.get(counter, 0) + sign * amount


class Latest:
    """The last report of each node, None where it was deleted."""

    def __init__(self, exchange: Exchange, topic: str) -> None:
        self._exchange = exchange
        self._topic = topic
        self._reports: dict[str, tuple[int, Object | None]] = {}

    def get(self, node: str) -> Object | None:
        return self._reports.get(node, (0, None))[1]

    def all(self) -> list[Object]:
        return [report for _, (_, report) in sorted(self._reports.items()) if report is not None]

    @property
    def is_full(self) -> bool:
        return len(self._reports) > MOST_NODES

    def put(self, node: str, report: Object | None) -> None:
        self._reports[node] = (self._exchange.stamp(), report)
        self._exchange.tell(self._topic, (node, ""))

    def keys(self) -> list[Key]:
        return [(node, "") for node in self._reports]

    def word(self, key: Key) -> tuple[int, Any] | None:
        return self._reports.get(key[0])

    def learn(self, key: Key, stamp: int, value: Any) -> bool | None:
        if self._reports.get(key[0], (0, None))[0] >= stamp:
            return False
        self._reports[key[0]] = (stamp, msgspec.convert(value, Object | None))
        return True


class Statistics:
    """Of the kinds of policies, and of the ways between nodes."""

    def __init__(self, enabled: bool = True, exchange: Exchange | None = None) -> None:
        exchange = exchange or Exchange()
        self.taker = exchange.name  # agents tell a process everything once
        self.kubernetes = PolicyStatistics(enabled, exchange, "counted/kubernetes")
        self.antrea = PolicyStatistics(enabled, exchange, "counted/antrea")
        self.cluster = PolicyStatistics(enabled, exchange, "counted/cluster")
        self.others = PolicyStatistics(enabled, exchange, "counted/others")  # policy.networking.k8s.io
        # Staged policies are listed whatever the gate says.
        self.would_drop = PolicyStatistics(True, exchange, "counted/would-drop")
        self.would_allow = PolicyStatistics(True, exchange, "counted/would-allow")
        self.latency = Latest(exchange, "latency")
        self.topics: dict[str, Topic] = {
            "counted/kubernetes": self.kubernetes,
            "counted/antrea": self.antrea,
            "counted/cluster": self.cluster,
            "counted/others": self.others,
            "counted/would-drop": self.would_drop,
            "counted/would-allow": self.would_allow,
            "latency": self.latency,
        }

    def of(self, uid: str) -> Object:
        """The fields of a PolicyState."""
        fields = [("traffic", each) for each in (self.kubernetes, self.antrea, self.cluster, self.others)]
        fields += [("wouldDrop", self.would_drop), ("wouldAllow", self.would_allow)]
        return {name: found for name, each in fields if (found := each.traffic(uid))}

    def seen(self, kind: str, key: Key, policy: Any) -> None:
        """A policy as it is now, or None when it is gone. ``kind`` is the short name that kubectl has."""
        among_all = (key[0], f"{kind}:{key[1]}")
        if own := {"netpol": self.kubernetes, "annp": self.antrea, "acnp": self.cluster}.get(kind):
            own.seen(key, policy)
        else:
            self.others.seen(among_all, policy)
        staged = policy if policy is not None and policy.metadata.staged else None
        self.would_drop.seen(among_all, staged)
        self.would_allow.seen(among_all, staged)

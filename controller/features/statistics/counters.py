"""Aggregate the policy traffic counters and Node latencies that agents report.

The data is in memory and resets if all replicas stop; each policy's statistics carry their start time.
Replicas exchange partial sums, so all report the same totals.
"""

from __future__ import annotations

import bisect
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec

from apiserver.errors import bad_request
from apiserver.resources import Object
from controller.core.replicas.replication import Key, ReportReplicator, Topic
from controller.features.statistics import multicast
from controller.features.statistics.latency import Latest
from runtime.clock import now_text
from runtime.pace import in_order

_COUNTERS: Final = ("packets", "bytes", "sessions")
_Counters = dict[str, int]
PROCESSES: Final = 32  # controller processes whose sums are kept per policy; oldest evicted first
BEGINNINGS: Final = 4  # counter epochs kept per Node; oldest evicted first
FEW: Final = 16  # a policy with more partial sums keeps a running total


@dataclass(slots=True)
class _Sum:
    """A policy's counters from one replica or Node, in total and by rule name."""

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
    sums: dict[str, _Sum] = field(default_factory=dict)  # by replica, or by Node and counter epoch
    places: list[str] = field(default_factory=list)  # the keys of ``sums``, in order
    whole: _Sum | None = None  # the running total, once there are more than FEW sums

    def put(self, place: str, one: _Sum) -> None:
        """Store the policy's counters from one reporter: a controller process or one run of a Node's
        counters.

        If there are too many entries for controllers, or for that Node, evict the oldest.
        """
        is_new = place not in self.sums
        self._set(place, one)
        if is_new:
            node, of_node, _ = place.rpartition("/")  # the name of an ExternalNode contains a slash
            if of_node:
                first, end = (bisect.bisect_left(self.places, node + mark) for mark in "/0")  # 0 follows /
                alike = [other for other in self.places[first:end] if other.rpartition("/")[0] == node]
                most = BEGINNINGS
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
        if not self.sums:  # the common case in a long list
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
    """Traffic counters for the existing policies of one kind. Reports about unknown policies are dropped.

    ``enabled`` is the NetworkPolicyStats feature gate. ``topic`` is the kind's replication topic.
    """

    def __init__(
        self, enabled: bool = True, exchange: ReportReplicator | None = None, topic: str = ""
    ) -> None:
        self._enabled = enabled
        self._exchange = exchange or ReportReplicator()
        self._topic = topic
        self._by_key: dict[tuple[str, str], _Policy] = {}
        self._by_uid: dict[str, _Policy] = {}

    def check(self) -> None:
        """Raise BadRequest if the feature is disabled."""
        if not self._enabled:
            raise bad_request("feature NetworkPolicyStats disabled")

    def seen(self, key: Key, policy: Any) -> None:
        """Record a policy update, or its deletion (None)."""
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
        self._exchange.replicate(self._topic, (uid, ""))

    def gone(self, namespace: str, name: str) -> None:
        policy = self._by_key.pop((namespace, name), None)
        if policy is not None:
            self._by_uid.pop(policy.uid, None)

    def add(self, reports: Iterable[Mapping[str, Any]]) -> None:
        """Add a Node's counter deltas, which are reported per policy or per rule."""
        replica = self._exchange.name
        for report in reports:
            policy = self._by_uid.get((report.get("networkPolicy") or {}).get("uid", ""))
            if policy is None:
                continue
            total = report.get("trafficStats") or {}
            more = _Sum(self._exchange.stamp(), _counters(total))
            if not total.get("bytes"):  # older agents count per policy only
                for rule in report.get("ruleTrafficStats") or ():
                    more.rules[rule.get("name", "")] = _counters(rule.get("trafficStats"))
            for counters in more.rules.values():
                _count(more.total, counters)
            policy.add(replica, more)
            self._exchange.replicate(self._topic, (policy.uid, replica))

    def take(self, node: str, beginning: str, reports: Iterable[Mapping[str, Any]]) -> None:
        """Store a Node's cumulative counters for the reported rules.

        ``beginning`` identifies one run of the counters, and changes when they restart from zero.
        """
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
            self._exchange.replicate(self._topic, (policy.uid, place))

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
        """Return the sorted policy keys of one Namespace, or of all."""
        keys = self._by_key
        return await in_order([key for key in keys if key[0] == namespace] if namespace else keys)

    # --- replication.Topic: (policy, replica) holds a sum, and (policy, "") the start time ---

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
        if amount > 0:  # a negative report would cancel other nodes' counts
            counters[counter] = counters.get(counter, 0) + sign * amount


class Statistics:
    """The traffic counters of every policy kind, and the Node latencies."""

    def __init__(self, enabled: bool = True, exchange: ReportReplicator | None = None) -> None:
        exchange = exchange or ReportReplicator()
        self.taker = exchange.name  # agents resend all totals when this changes
        self.kubernetes = PolicyStatistics(enabled, exchange, "counted/kubernetes")
        self.antrea = PolicyStatistics(enabled, exchange, "counted/antrea")
        self.cluster = PolicyStatistics(enabled, exchange, "counted/cluster")
        self.others = PolicyStatistics(enabled, exchange, "counted/others")  # policy.networking.k8s.io
        # Staged policies are listed whatever the gate says.
        self.would_drop = PolicyStatistics(True, exchange, "counted/would-drop")
        self.would_allow = PolicyStatistics(True, exchange, "counted/would-allow")
        self.latency = Latest(exchange, "latency")
        self.multicast = multicast.MulticastGroups(exchange)
        self.topics: dict[str, Topic] = {
            "counted/kubernetes": self.kubernetes,
            "counted/antrea": self.antrea,
            "counted/cluster": self.cluster,
            "counted/others": self.others,
            "counted/would-drop": self.would_drop,
            "counted/would-allow": self.would_allow,
            "latency": self.latency,
            multicast.TOPIC: self.multicast,
        }

    def of(self, uid: str) -> Object:
        """Return the policy's traffic fields for its PolicyState."""
        fields = [("traffic", each) for each in (self.kubernetes, self.antrea, self.cluster, self.others)]
        fields += [("wouldDrop", self.would_drop), ("wouldAllow", self.would_allow)]
        return {name: found for name, each in fields if (found := each.traffic(uid))}

    def seen(self, kind: str, key: Key, policy: Any) -> None:
        """Record a policy update, or its deletion (None). ``kind`` is the kubectl short name."""
        among_all = (key[0], f"{kind}:{key[1]}")
        if own := {"netpol": self.kubernetes, "annp": self.antrea, "acnp": self.cluster}.get(kind):
            own.seen(key, policy)
        else:
            self.others.seen(among_all, policy)
        staged = policy if policy is not None and policy.metadata.staged else None
        self.would_drop.seen(among_all, staged)
        self.would_allow.seen(among_all, staged)

"""Report rule statistics to the controller, as totals if it supports them and otherwise as deltas.

Upstream's controller and early versions of ours add up deltas (NodeStatsSummary, Antrea v2.7) and lose them
on restart. Newer ones return an instance ID; each instance gets all totals once, then those that change.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any

import msgspec

from agent.datapath.pipeline.counters import Traffic
from agent.features.statistics.totals import WOULD_ALLOW, WOULD_DROP, Rule
from apis.controlplane.summaries import TOTALS
from apis.kubernetes.meta import AnnotatedMeta
from client.resources import NODE_STATS_SUMMARIES
from client.rest import RestClient

# Lists of the summary, by the policy's type: those of Antrea v2.7, and all.
UPSTREAM_LISTS: Mapping[str, str] = {
    "K8sNetworkPolicy": "networkPolicies",
    "AntreaNetworkPolicy": "antreaNetworkPolicies",
    "AntreaClusterNetworkPolicy": "antreaClusterNetworkPolicies",
}
LISTS: Mapping[str, str] = {
    **UPSTREAM_LISTS,
    "K8sClusterNetworkPolicy": "otherPolicies",
    "AdminNetworkPolicy": "otherPolicies",
    "BaselineAdminNetworkPolicy": "otherPolicies",
    WOULD_DROP: "wouldDrop",
    WOULD_ALLOW: "wouldAllow",
}
AT_ONCE = 500  # rules in a request: each side handles one in a single step


class _Answer(msgspec.Struct):
    metadata: AnnotatedMeta = msgspec.field(default_factory=AnnotatedMeta)


class Reporter:
    def __init__(
        self,
        node: str,
        connect: Callable[[], Awaitable[RestClient]],
        name: str,
        known: Mapping[Rule, Traffic],
    ) -> None:
        """Create the reporter. ``name`` identifies the series of counts (``Totals.name``).

        ``known`` has the totals that a previous agent reported.
        """
        self._node = node
        self._connect = connect
        self._name = name
        self._reported = dict(known)
        self._unsent: set[Rule] = set()
        self._controller: str | None = None  # instance ID; empty if it takes deltas, None if unknown
        self._doubted = False

    def recheck_controller(self) -> None:
        """Recheck the controller's identity at the next report, because it may have changed."""
        self._doubted = True

    def note(self, rules: Mapping[Rule, Traffic], changed: Iterable[Rule]) -> None:
        """Queue the ``changed`` rules for the next report, and drop those no longer in ``rules``."""
        self._unsent.update(changed)
        self._unsent.intersection_update(rules)
        for gone in self._reported.keys() - rules.keys():
            del self._reported[gone]

    async def report(self, rules: Mapping[Rule, Traffic], changed: Iterable[Rule]) -> None:
        """Send the pending statistics. Raises ApiError or ConnectionFailed; unsent ones stay queued."""
        self.note(rules, changed)
        if self._doubted:
            self._doubted, self._controller = False, None
        client = await self._connect()
        if self._controller is None and await self._post(client, {}):
            self._unsent.update(rules)
        while self._unsent:
            part = {rule: rules[rule] for rule, _ in zip(self._unsent, range(AT_ONCE), strict=False)}
            if not self._controller:
                part = {rule: now.since(self._reported.get(rule, Traffic())) for rule, now in part.items()}
            if await self._post(client, part):
                self._unsent.update(rules)  # a new controller instance needs all totals
            self._unsent.difference_update(part)
            self._reported.update((rule, rules[rule]) for rule in part)

    async def _post(self, client: RestClient, rules: Mapping[Rule, Traffic]) -> bool:
        """Post one summary. Return whether a new controller instance replied and needs all totals."""
        body = _summary(self._node, rules if self._controller else _as_upstream(rules))
        if self._controller or not rules:
            body["metadata"]["annotations"] = {TOTALS: self._name}
        answer = await client.create(NODE_STATS_SUMMARIES.path(), body)
        metadata = msgspec.json.decode(answer, type=_Answer).metadata
        controller = (metadata.annotations or {}).get(TOTALS, "")
        another = controller != self._controller
        self._controller = controller
        return bool(controller) and another


def _as_upstream(rules: Mapping[Rule, Traffic]) -> dict[Rule, Traffic]:
    """Keep only upstream's policy types, and sum the rules of each Kubernetes NetworkPolicy."""
    found: dict[Rule, Traffic] = {}
    for rule, traffic in rules.items():
        if rule.type in UPSTREAM_LISTS:
            key = rule._replace(name="") if rule.type == "K8sNetworkPolicy" else rule
            found[key] = found.get(key, Traffic()) + traffic
    return found


def _summary(node: str, rules: Mapping[Rule, Traffic]) -> dict[str, Any]:
    policies: dict[tuple[str, str], dict[str, Any]] = {}
    for rule, traffic in rules.items():
        if rule.type not in LISTS:  # saved by a later release, before a rollback
            continue
        policy = policies.setdefault((LISTS[rule.type], rule.uid), {"networkPolicy": {"uid": rule.uid}})
        if rule.name:
            named = {"name": rule.name, "trafficStats": traffic._asdict()}
            policy.setdefault("ruleTrafficStats", []).append(named)
        else:
            policy["trafficStats"] = traffic._asdict()
    body: dict[str, Any] = {
        "apiVersion": NODE_STATS_SUMMARIES.api_version,
        "kind": "NodeStatsSummary",
        "metadata": {"name": node},
    }
    for (where, _), policy in policies.items():
        body.setdefault(where, []).append(policy)
    return body

"""Find Pods whose egress rules block queries to the cluster's DNS."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from ipaddress import ip_network
from typing import Final

from apis.labels import EVERYTHING, parse
from computation.lint.findings import Check, Finding, pod_keys, policy_key, rule_path, rule_text
from computation.lint.specs import specific_groups
from computation.reachability import dimensions, evaluating
from computation.reachability.evaluating import Decision
from computation.reachability.members import ADDRESSES, POD
from computation.reachability.model import Model
from computation.reachability.peermaps import PeerMap, indexes
from computation.reachability.peers import PeerSelector
from computation.reachability.rules import EGRESS, INGRESS, Net, Rule
from computation.reachability.sets import ConnectionSet
from computation.reachability.snapshot import Snapshot

NAMESPACE: Final = "kube-system"
SERVICE: Final = (NAMESPACE, "kube-dns")
LABELS: Final = {"k8s-app": "kube-dns"}
SERVERS: Final = PeerSelector(POD, parse("k8s-app=kube-dns"), NAMESPACE, EVERYTHING)


def _to(cidrs: Iterable[str]) -> ConnectionSet:
    networks = (Net(each.version, int(each[0]), int(each[-1])) for each in map(ip_network, cidrs))
    return dimensions.in_networks(dimensions.DESTINATION, networks)


_PORT: Final = 53
_QUERIES: Final = dimensions.traffic("UDP", _PORT) & dimensions.unset(dimensions.DOMAIN_NAME)
_POD_NETWORKS: Final = _to(["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7"])
_NODE_CACHE: Final = _to(["169.254.20.10", "169.254.25.10"])  # the usual addresses of NodeLocal DNSCache


def has_cache(snapshot: Snapshot) -> bool:
    """Return whether the Pods of NodeLocal DNSCache are known."""
    return any(
        (pod.metadata.labels or {}).get("k8s-app") == "node-local-dns" for pod in snapshot.pods.values()
    )


class DNSCheck:
    """The model must have a stand-in for SERVERS."""

    def __init__(self, snapshot: Snapshot, model: Model) -> None:
        self._model = model
        names = {key: (pod.metadata.labels or {}).get("k8s-app") for key, pod in snapshot.pods.items()}
        self._server_pods = {key for key, name in names.items() if name in ("kube-dns", "coredns")}
        known = assumed = 0
        for member, index in model.class_of.items():
            if member.is_known_pod:
                known |= (member[1:3] in self._server_pods) << index
            elif member.kind == POD:  # the labels of the DNS Pods and of their Namespace vary
                in_place = NAMESPACE in member.namespace or "dns" in member.namespace
                assumed |= (in_place and (not member.labels or "dns" in str(member.labels))) << index
        self._servers, self._servers_known = known or assumed, bool(known)
        outside = model.of_kind(ADDRESSES)
        self._expected = PeerMap.of(self._servers, _POD_NETWORKS & _QUERIES)
        self._remedy = f"allow UDP and TCP port 53 to {SERVERS}"
        if has_cache(snapshot):
            self._expected = PeerMap.of(outside, _NODE_CACHE & _QUERIES)
            self._remedy = "allow UDP and TCP port 53 to the addresses of NodeLocal DNSCache with an ipBlock"
            self._servers_known = True
        self._specific = specific_groups(snapshot.graph)
        self._clients = self._specific.intersection(
            name
            for rule in model.state.all_rules()
            if (rule.direction, rule.action) == (INGRESS, "Allow")
            for name in rule.groups
        )

    def findings(self) -> Iterator[Finding]:
        """Yield a finding for each affected Pod, at the policy that blocks its queries."""
        model = self._model
        for subject in indexes(model.of_kind(POD)):
            rules = model.rules(subject, EGRESS)
            if not any(rules):
                continue
            queries = self._expected & model.possible(subject, EGRESS)
            decided = [each for each in model.decisions(subject, EGRESS, rules, queries) if each.connections]
            if not decided or evaluating.allowed(decided):
                continue
            pods = pod_keys(model.classes[subject])
            if not pods and all(self._specific.isdisjoint(rule.targets) for stage in rules for rule in stage):
                continue  # a future Pod may bring its own policy
            # Earlier rules block only some of the addresses that the servers may have.
            blocking = next(each.rule for each in reversed(decided) if each.admits is not None)
            excuse = self._excuse(subject, blocking)
            if excuse is None:
                continue
            rule = blocking or max(rules.kubernetes, key=lambda each: bool(each.action))
            cause = rule_text(rule, rule.policy) if blocking else "its egress isolation"
            remedy = f"{self._remedy}, in an earlier rule" if blocking else self._remedy
            text = f"{cause} blocks the cluster's DNS{excuse}: {remedy}"
            path = rule_path(rule) if blocking else ("spec", "egress" if rule.action else "policyTypes")
            finding = Finding(Check.DNS_BLOCKED, policy_key(rule.policy), path, text, is_note=bool(excuse))
            yield from (
                finding._replace(related=(each,)) for each in pods if each[1:] not in self._server_pods
            )
            if not (pods or self._servers >> subject & 1):
                yield finding

    def _excuse(self, subject: int, blocking: Rule | None) -> str | None:
        """Return a sign that blocking is intended, or "". Return None if DNS probably works after all."""
        model = self._model
        allowing = [each for each in model.decisions(subject, EGRESS) if evaluating.allowed([each])]
        if any(self._allows_resolver(subject, each) for each in allowing):
            return ", unless the Pods use the resolver that is allowed" if self._servers_known else None
        if (
            any(
                rule and taken and rule.action == "Pass" and SERVICE in rule.services
                for rule, taken, _ in model.decisions(subject, EGRESS)
            )
            and not self._servers_known
        ):
            return None  # the Pods behind the Service are not known
        if blocking and _is_for_dns(blocking):
            return ", which looks intended"
        if not allowing and self._clients.isdisjoint(model.ends[subject].groups):
            return " and all other egress, which may be intended"
        return ""

    def _allows_resolver(self, subject: int, decision: Decision) -> bool:
        peers = evaluating.allowed([decision]).where(_QUERIES).peers
        if peers & self._servers and decision.rule and not decision.rule.blocks:
            return True
        # A podSelector without a namespaceSelector looks for the DNS Pods in the wrong Namespace.
        home = self._model.classes[subject][0].namespace
        members = (self._model.classes[each][0] for each in indexes(peers))
        return bool(decision.rule and _is_for_dns(decision.rule)) and any(
            each.namespace != home or "dns" in each.name for each in members
        )


def _is_for_dns(rule: Rule) -> bool:
    return (
        any("dns" in name for _, name in rule.services)
        or any(port.port in (_PORT, "dns") and port.protocol != "TCP" for port in rule.ports)
        or any(
            dimensions.in_networks(dimensions.DESTINATION, [each.cidr]) <= _NODE_CACHE for each in rule.blocks
        )
    )

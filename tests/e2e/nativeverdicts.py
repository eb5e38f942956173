"""What policies with tiers mean for a connection between two pods, from their specs alone.

`Oracle` goes by way of the groups that the controller has to serve. This one knows none: it is another
opinion, and quick enough to be asked about every pair of pods again and again.

The order is that of Antrea's documentation: tiers by priority, policies by priority, rules by position; the
first that matches decides. Pass, or nothing that matches, leaves it to Kubernetes policies; where those do
not isolate the pod, the baseline tier decides; behind it everything is allowed. Policies of
policy.networking.k8s.io have tiers of their own among Antrea's.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from tests.computation.meanings import in_cidr, named_ports
from tests.computation.oracle import Key, Manifest, Oracle

BASELINE = 253
TIERS = {
    "emergency": 50,
    "securityops": 100,
    "networkops": 150,
    "platform": 200,
    "application": 250,
    "baseline": BASELINE,
}
# Those of policy.networking.k8s.io, by the policy's tier or, where it has none, by its kind.
CLUSTER_TIERS = {"Admin": 220, "AdminNetworkPolicy": 251, "Baseline": 254, "BaselineAdminNetworkPolicy": 254}


class NativeOracle(Oracle):
    """Rules of native policies select by pods, namespaces and ipBlocks. ``/NAME`` is a Node, as the source of
    connections to its own pods; policies for Nodes are applied to all of them."""

    def allowed(
        self, source: str | Key, destination: str | Key, protocol: str, port: int, family: int | None = None
    ) -> bool:
        if not (isinstance(source, str) and source.startswith("/")):
            return super().allowed(source, destination, protocol, port, family)
        namespace, name = str(destination).split("/")
        packet = ("Egress", ("", source[1:]), (namespace, name), protocol, port, family)
        return (self._first_action(False, *packet) or self._first_action(True, *packet)) in (None, "Allow")

    def _direction_allows(
        self, kind: str, subject: Key, other: Key, protocol: str, port: int, family: int | None
    ) -> bool:
        packet = (kind, subject, other, protocol, port, family)
        action = self._first_action(False, *packet)
        if action not in (None, "Pass"):
            return action == "Allow"
        allowed = self._kubernetes_allows(*packet)
        if allowed is not None:
            return allowed
        return self._first_action(True, *packet) in (None, "Allow", "Pass")

    def _first_action(
        self,
        baseline: bool,
        kind: str,
        subject: Key,
        other: Key,
        protocol: str,
        port: int,
        family: int | None,
    ) -> str | None:
        destination = subject if kind == "Ingress" else other
        for policy, rule in self._in_order(baseline, kind):
            if "subject" in policy["spec"]:
                if self._cluster_rule_fits(policy, rule, subject, other, protocol, port, family, destination):
                    return {"Accept": "Allow", "Deny": "Drop"}.get(rule["action"], rule["action"])
                continue
            applied_to = rule.get("appliedTo") or policy["spec"].get("appliedTo") or []
            if not any(self._chosen(policy, entry, subject) for entry in applied_to):
                continue
            peers = rule.get("from" if kind == "Ingress" else "to") or []
            if peers and not any(self._is_peer(policy, peer, subject, other, family) for peer in peers):
                continue
            ports = rule.get("ports") or []
            if not ports or any(self._port_matches(entry, destination, protocol, port) for entry in ports):
                action: str = rule["action"]
                return action
        return None

    def _in_order(self, baseline: bool, kind: str) -> Iterator[tuple[Manifest, Manifest]]:
        """The rules of one direction, the decisive first."""

        def place(policy: Manifest) -> tuple[int, float]:
            spec = policy["spec"]
            if "subject" in spec:
                return CLUSTER_TIERS[spec.get("tier") or policy["kind"]], spec.get("priority", 1)
            return TIERS[spec.get("tier") or "application"], spec["priority"]

        policies = [*self.native_policies.values()]
        for others in self.cluster_policies.values():
            policies += others.values()
        for policy in sorted(policies, key=place):
            if (place(policy)[0] >= BASELINE) is baseline:
                for rule in policy["spec"].get(kind.lower()) or []:
                    yield policy, rule

    def _cluster_rule_fits(
        self,
        policy: Manifest,
        rule: Manifest,
        subject: Key,
        other: Key,
        protocol: str,
        port: int,
        family: int | None,
        destination: Key,
    ) -> bool:
        if not subject[0] or not self._is_among(policy["spec"]["subject"], subject):
            return False
        address = self.address(other, family)
        if not any(
            any(in_cidr(address, cidr) for cidr in peer["networks"])
            if "networks" in peer
            else self._is_among(peer, other)
            for peer in rule.get("from") or rule["to"]
        ):
            return False
        entries = rule.get("protocols") or rule.get("ports") or []
        return not entries or any(
            self._cluster_port_fits(entry, destination, protocol, port) for entry in entries
        )

    def _is_among(self, who: Manifest, key: Key) -> bool:
        pods = who.get("pods") or {"podSelector": {}, "namespaceSelector": who.get("namespaces")}
        return self._takes_part(key) and self._selects(
            key, "", pods["podSelector"], pods["namespaceSelector"]
        )

    def _cluster_port_fits(self, entry: Manifest, destination: Key, protocol: str, port: int) -> bool:
        ((kind, wanted),) = entry.items()
        if kind in ("destinationNamedPort", "namedPort"):
            return (port, wanted, protocol) in named_ports(self.pods[destination])
        if wanted.get("protocol", kind.upper()) != protocol:
            return False
        numbers = wanted.get("destinationPort", wanted)
        numbers = numbers.get("range", numbers)
        if "start" in numbers:
            return bool(numbers["start"] <= port <= numbers["end"])
        return port == numbers.get("number", numbers.get("port"))

    def _chosen(self, policy: Manifest, entry: Manifest, key: Key) -> bool:
        """Whether an entry of appliedTo, or a peer, selects a pod; for a policy of the cluster, anywhere."""
        if "nodeSelector" in entry or not key[0]:
            return "nodeSelector" in entry and not key[0]
        namespaces: Any = entry.get("namespaceSelector")
        if namespaces is None and not policy["metadata"].get("namespace"):
            namespaces = {}
        home = policy["metadata"].get("namespace", "")
        return self._takes_part(key) and self._selects(key, home, entry.get("podSelector"), namespaces)

    def _is_peer(
        self, policy: Manifest, peer: Manifest, subject: Key, other: Key, family: int | None
    ) -> bool:
        if peer.get("ipBlock") is not None:
            return self._peer_by_address([peer], other, family)
        match: Manifest = peer.get("namespaces") or {}
        if match.get("match") == "Self" and subject[0] != other[0]:
            return False
        for label in match.get("sameLabels") or []:
            values = [self._namespace_label(key[0], label) for key in (subject, other)]
            if values[0] is None or values[0] != values[1]:
                return False
        return self._chosen(policy, peer, other)

    def _namespace_label(self, namespace: str, label: str) -> str | None:
        labels = self.namespaces[namespace]["metadata"].get("labels") or {}
        found: str | None = labels.get(label)
        return found

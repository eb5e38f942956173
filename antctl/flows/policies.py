"""Write the manifests of suggested policies, and compare them with earlier suggestions in the cluster."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from antctl.flows.cluster import Cluster, Object, labels_of
from antctl.flows.isolation import STAGED
from antctl.flows.workloads import Workload

SUGGESTED: Final = {"flow.antrea.io/suggested": "true"}
_KUBERNETES: Final = "networking.k8s.io/v1"
_ANTREA: Final = "crd.antrea.io/v1beta1"
# An Allow rule here is evaluated before Kubernetes isolation, but after the other policies' Drop rules.
_LAST_PRIORITY: Final = {"tier": "application", "priority": 10000}


@dataclass(frozen=True)
class WholeNamespace:
    """A peer that covers an entire Namespace, used when the user may not read its Pods."""

    name: str


@dataclass(frozen=True)
class Domain:
    name: str


Peer = Workload | WholeNamespace | Domain | str  # or a CIDR
Port = tuple[str, int]
Rules = Mapping[tuple[Workload, str], Mapping[Peer, set[Port]]]  # by workload and direction


def manifests(namespace: str, rules: Rules, audit: bool) -> list[Object]:
    """Return the policies in an order in which applying or enforcing them drops nothing that they allow."""
    native, kubernetes = {}, {}
    for name, own in _named(rules):
        spec: Object = _peer(own, namespace)
        for direction in ("egress", "ingress"):
            peers = rules.get((own, direction), {})
            domains: dict[Peer, set[Port]] = {peer: peers[peer] for peer in peers if isinstance(peer, Domain)}
            if others := {peer: peers[peer] for peer in peers if peer not in domains}:
                spec[direction] = _rules(namespace, direction, others)
            if domains:
                egress = [{"action": "Allow", **each} for each in _rules(namespace, direction, domains)]
                native[name] = {**_LAST_PRIORITY, "appliedTo": [_peer(own, namespace)], "egress": egress}
        kubernetes[name] = spec | {"policyTypes": ["Ingress", "Egress"]}
    kubernetes["default-deny"] = {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}
    return [
        {
            "apiVersion": version,
            "kind": "NetworkPolicy",
            "metadata": {"name": f"suggested-{name}", "namespace": namespace, "labels": dict(SUGGESTED)}
            | ({"annotations": dict(STAGED)} if audit else {}),
            "spec": spec,
        }
        for version, specs in ((_ANTREA, native), (_KUBERNETES, kubernetes))
        for name, spec in specs.items()
    ]


def replacement_notes(cluster: Cluster, namespace: str, policies: Sequence[Object]) -> Iterator[str]:
    """Name the earlier suggestions that applying ``policies`` would leave behind or stop enforcing."""
    new = {(each["apiVersion"], each["metadata"]["name"]): each for each in policies}
    for version, kind in ((_KUBERNETES, "netpol"), (_ANTREA, "annp")):
        for old in cluster.items("networkpolicies", namespace, f"/apis/{version}", optional=True):
            name = old["metadata"]["name"]
            if replacement := new.get((version, name)):
                if _is_staged(replacement) and not _is_staged(old):
                    yield f"{kind}/{name} is enforced now: applying this file stages it again"
            elif SUGGESTED.items() <= labels_of(old).items():
                yield f"{kind}/{name} is an earlier suggestion that this file does not replace: delete it"


def _is_staged(policy: Object) -> bool:
    return bool(STAGED.items() <= (policy["metadata"].get("annotations") or {}).items())


def _named(rules: Rules) -> Iterator[tuple[str, Workload]]:
    used = Counter[str]()
    for own in sorted({own for own, _ in rules}):
        used[own.name] += 1
        yield own.name + (f"-{used[own.name]}" if used[own.name] > 1 else ""), own


def _rules(namespace: str, direction: str, peers: Mapping[Peer, set[Port]]) -> list[Object]:
    by_ports = defaultdict(list)
    for peer in sorted(peers, key=str):
        by_ports[tuple(sorted(peers[peer]))].append(_peer(peer, namespace))
    return [
        {
            "from" if direction == "ingress" else "to": written,
            "ports": [{"protocol": protocol, "port": number} for protocol, number in ports],
        }
        for ports, written in sorted(by_ports.items())
    ]


def _peer(peer: Peer, namespace: str) -> Object:
    if isinstance(peer, str):
        return {"ipBlock": {"cidr": peer}}
    if isinstance(peer, Domain):
        return {"fqdn": peer.name}
    if isinstance(peer, WholeNamespace):
        return {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": peer.name}}}
    pods = {"podSelector": peer.selector()}
    return pods if peer.namespace == namespace else _peer(WholeNamespace(peer.namespace), namespace) | pods

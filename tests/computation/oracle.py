"""What Kubernetes' and Antrea's policies mean, computed from scratch and by brute force.

Reads manifests (documents as kubectl shows them: Namespaces, Pods, policies and what these depend on) and
imports nothing of the project, so that the incremental graph and the data plane can be held to it:

- `Oracle.allowed` says whether a packet from one pod to another passes: the verdict for end-to-end tests.
- `Oracle.policies`, `.address_groups`, `.applied_to_groups`, `.egress_groups` say what the controller has to
serve, and to whom.

Everything is looked at anew for every question. Slow, and meant to be: nothing can be stale.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from tests.computation import cluster_oracle
from tests.computation.meanings import (
    ANY_ADDRESS,
    LOGGING,
    SERVICE_ACCOUNT,
    IPAddress,
    Manifest,
    block_document,
    entity_ips,
    entity_ports,
    external_node,
    group_name,
    has_named_port,
    in_cidr,
    kind_of,
    matches,
    named_ports,
    node_ips,
    pod_ips,
    service_document,
)
from tests.computation.native_oracle import Chosen, Compiled, Compiler, Groups, Selection, chosen
from tests.computation.native_verdicts import verdicts as native_verdicts

Key = tuple[str, str]  # namespace, name


class Member(NamedTuple):
    """A member of a group: addresses only in address groups. ``ports``: (number, name, protocol).

    ``kind`` is the field that names it, and ``pod`` its name, also where it is none.
    """

    namespace: str
    pod: str
    ips: tuple[str, ...] = ()
    ports: tuple[tuple[int, str, str], ...] = ()
    kind: str = "pod"


class Presence(NamedTuple):
    """Somebody whom a selector selects: what address groups and applied-to groups have of it, and its
    node."""

    namespace: str
    address: Member | None
    target: Member | None
    node: str


@dataclass(frozen=True)
class AddressGroup:
    members: frozenset[Member]
    span: frozenset[str]


@dataclass(frozen=True)
class AppliedToGroup:
    members: Mapping[str, frozenset[Member]]  # by node

    @property
    def span(self) -> frozenset[str]:
        return frozenset(self.members)


@dataclass(frozen=True)
class Policy:
    document: Manifest  # as the API serves it, without resourceVersion
    span: frozenset[str]


def split(pod: str | Key) -> Key:
    """``namespace/name`` or a pair."""
    if isinstance(pod, str):
        namespace, _, name = pod.partition("/")
        return namespace, name
    return pod


def concerns(policy: Manifest, kind: str) -> bool:
    """Whether the policy isolates in the direction: as policyTypes say; without them, if it has rules."""
    types = policy["spec"].get("policyTypes")
    return kind in types if types else bool(policy["spec"].get(kind.lower()))


def rules_of(policy: Manifest, kind: str) -> list[Manifest]:
    return (policy["spec"].get(kind.lower()) or []) if concerns(policy, kind) else []


class Oracle:
    """The meaning of a set of objects. Later manifests of the same kind and name replace earlier ones."""

    def __init__(self, manifests: Iterable[Manifest] = ()) -> None:
        self.namespaces: dict[str, Manifest] = {}
        self.pods: dict[Key, Manifest] = {}
        self.network_policies: dict[Key, Manifest] = {}
        self.native_policies: dict[Key, Manifest] = {}  # Antrea's; in no namespace those of the cluster
        # Those of policy.networking.k8s.io, by kind.
        self.cluster_policies: dict[str, dict[Key, Manifest]] = {kind: {} for kind in cluster_oracle.KINDS}
        self.tiers: dict[str, Manifest] = {}
        self.groups: dict[str, Manifest] = {}  # by namespace/name, those of the cluster by name
        self.services: dict[Key, Manifest] = {}
        self.entities: dict[Key, Manifest] = {}
        self.nodes: dict[str, Manifest] = {}
        self.egresses: dict[str, Manifest] = {}
        for manifest in manifests:
            self.apply(manifest)

    def apply(self, manifest: Manifest) -> None:
        meta = manifest["metadata"]
        key = (meta.get("namespace", "default"), meta["name"])
        match kind_of(manifest):
            case "ClusterNetworkPolicy" | "AntreaNetworkPolicy":
                self.native_policies[(meta.get("namespace", ""), meta["name"])] = manifest
            case kind if kind in self.cluster_policies:
                self.cluster_policies[kind][("", meta["name"])] = manifest
            case "Tier":
                self.tiers[meta["name"]] = manifest
            case "ClusterGroup" | "Group":
                self.groups["/".join(filter(None, (meta.get("namespace"), meta["name"])))] = manifest
            case "Service":
                self.services[key] = manifest
            case "ExternalEntity":
                self.entities[key] = manifest
            case "Node":
                self.nodes[meta["name"]] = manifest
            case "Egress":
                self.egresses[meta["name"]] = manifest
            case "Namespace":
                self.namespaces[meta["name"]] = manifest
            case "Pod":
                self.pods[key] = manifest
            case "NetworkPolicy":
                self.network_policies[key] = manifest

    def delete(self, kind: str, namespace: str, name: str) -> None:
        match kind:
            case "ClusterNetworkPolicy" | "AntreaNetworkPolicy":
                self.native_policies.pop((namespace, name), None)
            case _ if kind in self.cluster_policies:
                self.cluster_policies[kind].pop(("", name), None)
            case "Tier":
                self.tiers.pop(name, None)
            case "ClusterGroup" | "Group":
                self.groups.pop("/".join(filter(None, (namespace, name))), None)
            case "Service":
                self.services.pop((namespace, name), None)
            case "ExternalEntity":
                self.entities.pop((namespace, name), None)
            case "Node":
                self.nodes.pop(name, None)
            case "Egress":
                self.egresses.pop(name, None)
            case "Namespace":
                self.namespaces.pop(name, None)
            case "Pod":
                self.pods.pop((namespace, name), None)
            case "NetworkPolicy":
                self.network_policies.pop((namespace, name), None)

    def policies_of(self, kind: str) -> dict[Key, Manifest]:
        """The policies of a kind and its like; none where the kind is no policy."""
        if kind == "NetworkPolicy":
            return self.network_policies
        if kind in self.cluster_policies:
            return self.cluster_policies[kind]
        return self.native_policies if kind.endswith("NetworkPolicy") else {}

    # --- what is selected ---

    def _namespace_selected(self, selector: Manifest, name: str) -> bool:
        if not selector.get("matchLabels") and not selector.get("matchExpressions"):
            return True
        namespace = self.namespaces.get(name)
        return namespace is not None and matches(selector, namespace["metadata"].get("labels") or {})

    def _in_namespace(self, key: Key, home: str, namespaces: Manifest | None) -> bool:
        """Whether somebody is where selectors of an object in ``home`` ("": of the cluster) look."""
        return home in ("", key[0]) if namespaces is None else self._namespace_selected(namespaces, key[0])

    def _selects(self, key: Key, home: str, pods: Manifest | None, namespaces: Manifest | None) -> bool:
        """Whether the selectors of an object in namespace ``home`` ("": of the cluster) select a pod."""
        if not self._in_namespace(key, home, namespaces):
            return False
        pod = self.pods[key]
        labels = dict(pod["metadata"].get("labels") or {})
        account = pod["spec"].get("serviceAccountName")
        if account:
            labels[SERVICE_ACCOUNT] = account
        return pods is None or matches(pods, labels)

    def _takes_part(self, key: Key) -> bool:
        """Pods on the host's network and pods that have ended are in no group."""
        pod = self.pods[key]
        phase = (pod.get("status") or {}).get("phase")
        return not pod["spec"].get("hostNetwork") and phase not in ("Succeeded", "Failed")

    def _applies_to(self, policy: Manifest, key: Key) -> bool:
        home = policy["metadata"]["namespace"]
        return self._takes_part(key) and self._selects(
            key, home, policy["spec"].get("podSelector") or {}, None
        )

    # --- verdicts ---

    def allowed(
        self,
        source: str | Key,
        destination: str | Key,
        protocol: str,
        port: int,
        family: int | None = None,
    ) -> bool | None:
        """Whether the policies let a connection pass, or None if that depends on the order of tied rules.

        ``family`` 4 or 6 picks the addresses; None takes each pod's first. A pod always reaches itself (that
        traffic never leaves it), and a pod on the host's network always reaches the pods of its node.
        """
        src, dst = split(source), split(destination)
        if src == dst:
            return True
        same_node = self.pods[src]["spec"].get("nodeName") == self.pods[dst]["spec"].get("nodeName")
        from_own_host = bool(self.pods[src]["spec"].get("hostNetwork")) and same_node
        sent = self._direction_allows("Egress", src, dst, protocol, port, family)
        if sent is False or from_own_host:
            return sent
        return self._direction_allows("Ingress", dst, src, protocol, port, family) and sent

    def _direction_allows(
        self, kind: str, subject: Key, other: Key, protocol: str, port: int, family: int | None
    ) -> bool | None:
        """Whether the subject's policies of one direction let it talk with the other pod.

        Antrea's own come first, but for those of the baseline tier, which come last.
        """
        direction = "In" if kind == "Ingress" else "Out"
        connection = (direction, subject, other, protocol, port, family)
        actions = native_verdicts(self, *connection, baseline=False) or {"Pass"}
        found = {each == "Allow" for each in actions - {"Pass"}}
        if "Pass" in actions:
            allowed = self._kubernetes_allows(kind, subject, other, protocol, port, family)
            if allowed is None:
                actions = native_verdicts(self, *connection, baseline=True) or {"Pass"}
                found |= {each in ("Allow", "Pass") for each in actions}
            else:
                found.add(allowed)
        return found.pop() if len(found) == 1 else None

    def _kubernetes_allows(
        self, kind: str, subject: Key, other: Key, protocol: str, port: int, family: int | None
    ) -> bool | None:
        """The same of Kubernetes' policies; None where none isolates the subject.

        A policy isolates in the directions of its policyTypes; without them, in those that it has rules for.
        """
        destination = subject if kind == "Ingress" else other
        isolated = False
        for policy in self.network_policies.values():
            if not concerns(policy, kind) or not self._applies_to(policy, subject):
                continue
            isolated = True
            for rule in rules_of(policy, kind):
                peers = rule.get("from" if kind == "Ingress" else "to") or []
                by_address = self._peer_by_address(peers, other, family)
                by_selector = self._peer_by_selector(policy, peers, other)
                ports = rule.get("ports") or []
                if (by_address or by_selector) and not ports:
                    return True
                for entry in ports:
                    # On egress a name can be resolved for pods that the rule selects, not for addresses.
                    named = isinstance(entry.get("port"), str)
                    if (
                        by_selector or (by_address and not (named and kind == "Egress"))
                    ) and self._port_matches(entry, destination, protocol, port):
                        return True
        return False if isolated else None

    def _peer_by_selector(self, policy: Manifest, peers: list[Manifest], other: Key) -> bool:
        """No peers at all select every pod."""
        if not self._takes_part(other):
            return False
        home = policy["metadata"]["namespace"]
        return not peers or any(
            self._selects(other, home, peer.get("podSelector"), peer.get("namespaceSelector"))
            for peer in peers
            if peer.get("ipBlock") is None
        )

    def _peer_by_address(self, peers: list[Manifest], other: Key, family: int | None) -> bool:
        if not peers:
            return True
        address = self.address(other, family)
        for peer in peers:
            block = peer.get("ipBlock")
            if block is None or block_document(block) is None or not in_cidr(address, block["cidr"]):
                continue
            if not any(in_cidr(address, each) for each in block.get("except") or []):
                return True
        return False

    def _port_matches(self, entry: Manifest, destination: Key, protocol: str, port: int) -> bool:
        if (entry.get("protocol") or "TCP") != protocol:
            return False
        wanted = entry.get("port")
        if wanted is None:
            return True
        if isinstance(wanted, str):
            return (port, wanted, protocol) in named_ports(self.pods[destination])
        return wanted <= port <= (entry.get("endPort") or wanted)

    def address(self, key: Key, family: int | None = None) -> IPAddress:
        """A pod's first address, or the first of a family. KeyError where it has none."""
        for text in pod_ips(self.pods[key]):
            address = ipaddress.ip_address(text)
            if family in (None, address.version):
                return address
        raise KeyError(f"pod {'/'.join(key)} has no address of family {family}")

    # --- what the controller serves ---

    def address_groups(self) -> dict[str, AddressGroup]:
        spans: dict[str, set[str]] = {}
        groups: dict[str, Chosen] = {}
        for peers, span in self._uses():
            for group in peers:
                spans.setdefault(group.name, set()).update(span)
                groups[group.name] = group
        return {
            name: AddressGroup(
                frozenset(
                    each.address
                    for part in group.parts
                    for each in self.selected(part)
                    if each.address is not None
                ),
                frozenset(spans[name]),
            )
            for name, group in groups.items()
        }

    def _uses(self) -> Iterator[tuple[list[Chosen], frozenset[str]]]:
        """Of each policy: whom its rules name by selectors, and its span."""
        for policy in self.network_policies.values():
            home = policy["metadata"]["namespace"]
            peers = [chosen(Selection(home, *each)) for each in self._peer_selectors(policy)]
            yield peers, self._span(policy)
        for compiled in self.native():
            yield compiled.peers, self._nodes_of(compiled.targets)

    def applied_to_groups(self) -> dict[str, AppliedToGroup]:
        groups = [
            chosen(Selection(policy["metadata"]["namespace"], policy["spec"].get("podSelector") or {}))
            for policy in self.network_policies.values()
        ]
        groups += [target for compiled in self.native() for target in compiled.targets]
        return {group.name: self._applied_to(group) for group in groups}

    def _applied_to(self, group: Chosen) -> AppliedToGroup:
        nodes: dict[str, set[Member]] = {}
        if not self.barred(group):
            for part in group.parts:
                for each in self.selected(part):
                    if each.node and each.target is not None:
                        nodes.setdefault(each.node, set()).add(each.target)
        return AppliedToGroup({node: frozenset(members) for node, members in nodes.items()})

    def egress_groups(self) -> dict[str, AppliedToGroup]:
        """By the name of the Egress. Without any selector it selects nobody."""
        found: dict[str, AppliedToGroup] = {}
        for name, egress in self.egresses.items():
            written = egress["spec"]["appliedTo"]
            pods, namespaces = written.get("podSelector"), written.get("namespaceSelector")
            nodes: dict[str, set[Member]] = {}
            for key, pod in self.pods.items():
                node = pod["spec"].get("nodeName")
                selected = (pods, namespaces) != (None, None) and self._selects(key, "", pods, namespaces)
                if node and selected and self._takes_part(key):
                    nodes.setdefault(node, set()).add(Member(*key))
            found[name] = AppliedToGroup({node: frozenset(members) for node, members in nodes.items()})
        return found

    def barred(self, group: Chosen) -> bool:
        """Whether a group that is for one namespace selects anybody elsewhere."""
        return bool(group.home) and any(
            each.namespace != group.home for part in group.parts for each in self.selected(part)
        )

    def selected(self, part: Selection) -> Iterator[Presence]:
        """Everybody whom selectors select, also who counts in no group."""
        if part.service:
            for name in self.nodes:
                yield Presence("", None, Member(part.home, part.service, kind="service"), name)
        elif part.nodes is not None:
            for name, node in self.nodes.items():
                if matches(part.nodes, node["metadata"].get("labels") or {}):
                    address = Member("", name, tuple(node_ips(node)), kind="node")
                    yield Presence("", address, Member("", name, kind="node"), name)
                    listed = [
                        each["address"] for each in node["status"]["addresses"] if each["type"].endswith("IP")
                    ]
                    if part.namespaces is not None and set(listed) - set(address.ips):
                        yield Presence(
                            "", address._replace(ips=tuple(sorted({*address.ips, *listed}))), None, name
                        )
        elif part.entities is not None:
            for key, entity in self.entities.items():
                if self._in_namespace(key, part.home, part.namespaces) and matches(
                    part.entities, entity["metadata"].get("labels") or {}
                ):
                    ports = entity_ports(entity)
                    address = Member(*key, tuple(entity_ips(entity)), ports, "externalEntity")
                    yield Presence(key[0], address, address._replace(ips=()), external_node(entity))
        else:
            for key, pod in self.pods.items():
                if not self._selects(key, part.home, part.pods, part.namespaces):
                    continue
                counts, ports = self._takes_part(key), named_ports(pod)
                address = Member(*key, tuple(pod_ips(pod)), ports)
                yield Presence(
                    key[0],
                    address if counts and pod_ips(pod) else None,
                    address._replace(ips=()) if counts else None,
                    pod["spec"].get("nodeName") or "",
                )

    def policies(self) -> dict[str, Policy]:
        """By uid, which is their name on the wire."""
        found = {
            policy["metadata"]["uid"]: Policy(self._document(policy), self._span(policy))
            for policy in self.network_policies.values()
        }
        for compiled in self.native():
            uid = compiled.document["metadata"]["uid"]
            found[uid] = Policy(compiled.document, self._nodes_of(compiled.targets))
        return found

    def native(self) -> list[Compiled]:
        """All policies with a tier."""
        named = Groups(self.groups, self.services)
        found = [
            Compiler(policy, self.namespaces, self.tiers, named).compiled()
            for policy in self.native_policies.values()
        ]
        for policies in self.cluster_policies.values():
            found += map(cluster_oracle.compiled, policies.values())
        return found

    def _nodes_of(self, targets: list[Chosen]) -> frozenset[str]:
        if any(map(self.barred, targets)):
            return frozenset()
        return frozenset(node for target in targets for node in self._applied_to(target).members)

    def _span(self, policy: Manifest) -> frozenset[str]:
        return frozenset(
            pod["spec"]["nodeName"]
            for key, pod in self.pods.items()
            if pod["spec"].get("nodeName") and self._applies_to(policy, key)
        )

    @staticmethod
    def _peer_selectors(policy: Manifest) -> list[tuple[Manifest | None, Manifest | None]]:
        """The selectors that need an address group; a named port without peers needs that of all pods."""
        found: list[tuple[Manifest | None, Manifest | None]] = []
        for kind, name in (("Ingress", "from"), ("Egress", "to")):
            for rule in rules_of(policy, kind):
                for peer in rule.get(name) or []:
                    if peer.get("ipBlock") is None:
                        found.append((peer.get("podSelector"), peer.get("namespaceSelector")))
                if kind == "Egress" and not rule.get("to") and has_named_port(rule):
                    found.append((None, {}))
        return found

    def _document(self, policy: Manifest) -> Manifest:
        meta, spec = policy["metadata"], policy["spec"]
        namespace = self.namespaces.get(meta["namespace"], {"metadata": {}})
        annotation = (namespace["metadata"].get("annotations") or {}).get(LOGGING)
        logging = annotation in ("1", "t", "T", "TRUE", "true", "True")
        rules: list[dict[str, Any]] = []
        for kind, name, direction in (("Ingress", "from", "In"), ("Egress", "to", "Out")):
            for rule in rules_of(policy, kind):
                peer = self._peer_document(meta["namespace"], direction, rule, rule.get(name) or [])
                document: dict[str, Any] = {"direction": direction, "from": {}, "to": {}}
                document[name] = peer
                services = [service_document(entry) for entry in rule.get("ports") or []]
                if services:
                    document["services"] = services
                document.update(priority=-1, action="Allow", enableLogging=logging)
                rules.append(document)
        for kind, direction in (("Ingress", "In"), ("Egress", "Out")):
            if concerns(policy, kind) and not rules_of(policy, kind):
                rules.append({"direction": direction, "from": {}, "to": {}, "enableLogging": logging})
        metadata = {"name": meta["uid"], "uid": meta["uid"]}
        if meta.get("generation"):
            metadata["generation"] = meta["generation"]
        source = {
            "type": "K8sNetworkPolicy",
            "namespace": meta["namespace"],
            "name": meta["name"],
            "uid": meta["uid"],
        }
        applied_to = [group_name(meta["namespace"], spec.get("podSelector") or {}, None)]
        document = {"metadata": metadata, "appliedToGroups": applied_to, "sourceRef": source}
        if rules:
            document["rules"] = rules
        return document

    @staticmethod
    def _peer_document(home: str, direction: str, rule: Manifest, peers: list[Manifest]) -> dict[str, Any]:
        groups, blocks = [], []
        for peer in peers:
            if peer.get("ipBlock") is not None:
                block = block_document(peer["ipBlock"])
                if block is not None:
                    blocks.append(block)
            else:
                groups.append(group_name(home, peer.get("podSelector"), peer.get("namespaceSelector")))
        if not peers:
            blocks = ANY_ADDRESS
            if direction == "Out" and has_named_port(rule):
                groups = [group_name(home, None, {})]
        document: dict[str, Any] = {}
        if groups:
            document["addressGroups"] = groups
        if blocks:
            document["ipBlocks"] = blocks
        return document

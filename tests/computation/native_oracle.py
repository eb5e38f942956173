"""What Antrea's own policies come to, from the manifests alone: one policy at a time, everything afresh.

The counterpart of `Oracle` for ClusterNetworkPolicy and Antrea's NetworkPolicy. `compiled` says what the
controller has to serve of one, and whom its groups select.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from tests.computation import meanings
from tests.computation.meanings import Manifest

CAPITALISED = ("Emergency", "SecurityOps", "NetworkOps", "Platform", "Application", "Baseline")


class Selection(NamedTuple):
    """Whom selectors select; ``home`` is a namespace, or "" for all of them. ``service`` is a name."""

    home: str
    pods: Manifest | None = None
    namespaces: Manifest | None = None
    entities: Manifest | None = None
    nodes: Manifest | None = None
    service: str = ""

    @property
    def name(self) -> str:
        return meanings.group_name(*self)


class Chosen(NamedTuple):
    """A group of the control plane: everybody in any of its parts. ``home``: nobody may be elsewhere."""

    name: str
    uid: str
    parts: list[Selection]
    home: str = ""


def chosen(selection: Selection) -> Chosen:
    return Chosen(selection.name, selection.name, [selection])


@dataclass
class Compiled:
    document: dict[str, Any]
    targets: list[Chosen] = field(default_factory=list)
    peers: list[Chosen] = field(default_factory=list)


class Groups:
    """What Groups and ClusterGroups (by namespace/name, or name) stand for."""

    def __init__(self, groups: Mapping[str, Manifest], services: Mapping[tuple[str, str], Manifest]) -> None:
        self.groups = groups
        self.services = services

    def specs(self, key: str) -> list[tuple[str, Manifest]]:
        """The namespace and spec of the group, or of each of its children; none where it is nested."""
        if key not in self.groups:
            return []
        namespace = key.rpartition("/")[0]
        spec = self.groups[key]["spec"]
        if not spec.get("childGroups"):
            return [(namespace, spec)]
        names = [f"{namespace}/{name}" if namespace else name for name in distinct(spec["childGroups"])]
        children = [self.groups[name]["spec"] for name in names if name in self.groups]
        return [] if any(each.get("childGroups") for each in children) else [(namespace, c) for c in children]

    def blocks(self, key: str) -> list[Any]:
        written = [block for _, spec in self.specs(key) for block in spec.get("ipBlocks") or []]
        return [meanings.block_document(block) for block in written]

    def selections(self, key: str, targets: bool) -> list[Selection]:
        found = []
        for namespace, spec in self.specs(key):
            if spec.get("serviceReference") is not None:
                reference = {"namespace": namespace, "name": "", **without_empty(spec["serviceReference"])}
                service = self.services.get((reference["namespace"], reference["name"]))
                selector = (service or {"spec": {}})["spec"].get("selector")
                if selector:
                    found.append(Selection(reference["namespace"], {"matchLabels": selector}))
            elif spec.get("nodeSelector") is not None:
                if not (targets and self.groups[key]["spec"].get("childGroups")):
                    found.append(Selection("", nodes=spec["nodeSelector"]))
            elif not spec.get("ipBlocks"):
                names = ("podSelector", "namespaceSelector", "externalEntitySelector")
                selection = Selection(namespace, *map(spec.get, names))
                if selection != Selection(""):  # an empty ClusterGroup selects nothing
                    found.append(selection)
        return found

    def chosen(self, key: str, targets: bool) -> Chosen | None:
        """The group that a policy gets for it, if any."""
        if key not in self.groups or self.groups[key]["spec"].get("ipBlocks"):
            return None
        if not targets and all(spec.get("ipBlocks") for _, spec in self.specs(key)):
            return None
        home = key.rpartition("/")[0] if targets else ""
        return Chosen(key, self.groups[key]["metadata"]["uid"], self.selections(key, targets), home)


class Compiler:
    def __init__(
        self,
        policy: Manifest,
        namespaces: Mapping[str, Manifest],
        tiers: Mapping[str, Manifest],
        named: Groups,
    ) -> None:
        self.policy = policy
        self.named = named
        self.home = policy["metadata"].get("namespace", "")
        self.labels = {name: each["metadata"].get("labels") or {} for name, each in namespaces.items()}
        self.tiers = tiers
        self.made = Compiled({})

    def compiled(self) -> Compiled:
        meta, spec = self.policy["metadata"], self.policy["spec"]
        everywhere = spec.get("appliedTo") or []
        rules = [
            (direction, side, index, rule)
            for kind, direction, side in (("ingress", "In", "from"), ("egress", "Out", "to"))
            for index, rule in enumerate(spec.get(kind) or [])
        ]
        multiplied = any(
            peer.get("namespaces") for _, side, _, rule in rules for peer in rule.get(side) or []
        )
        per_rule = multiplied or not everywhere
        if multiplied:  # also those who are in no rule in the end
            for target in everywhere:
                self.made.targets += [selection for _, selection in self.places(target)]
        documents = []
        for direction, side, index, rule in rules:
            for peer, targets in self.expanded(rule, direction, rule.get(side) or [], everywhere):
                self.made.targets += targets
                documents.append(self.rule(rule, direction, side, index, peer, targets if per_rule else []))
        document: dict[str, Any] = {"metadata": {"name": meta["uid"], "uid": meta["uid"]}}
        if meta.get("generation"):
            document["metadata"]["generation"] = meta["generation"]
        if documents:
            document["rules"] = documents
        if not per_rule:
            targets = self.targets(everywhere)
            self.made.targets += targets
            if targets:
                document["appliedToGroups"] = sorted(target.name for target in targets)
        written = spec.get("tier") or "application"
        tier = self.tiers.get(written.lower() if written in CAPITALISED else written)
        document["priority"] = spec["priority"]
        document["tierPriority"] = tier["spec"]["priority"] if tier else 250
        source = {"type": "AntreaNetworkPolicy", "namespace": self.home}
        if not self.home:
            source = {"type": "AntreaClusterNetworkPolicy"}
        document["sourceRef"] = {**source, "name": meta["name"], "uid": meta["uid"]}
        self.made.document = document
        return self.made

    # --- one rule, or what it is multiplied to ---

    def expanded(
        self, rule: Manifest, direction: str, peers: list[Manifest], everywhere: list[Manifest]
    ) -> Iterable[tuple[dict[str, Any], list[Chosen]]]:
        """The peers of each rule that comes from one of the spec, and to whom it applies."""
        applied_to = everywhere or rule.get("appliedTo") or []
        near = [peer["namespaces"] for peer in peers if peer.get("namespaces")]
        if len(near) < len(peers) or not near:
            plain = [peer for peer in peers if not peer.get("namespaces")]
            yield self.peer(rule, direction, plain), self.targets(applied_to)
        places = [place for target in applied_to for place in self.places(target)]
        own = [peer for peer in peers if (peer.get("namespaces") or {}).get("match") == "Self"]
        if own:
            for namespace, target in places:
                peers_here = [Selection(namespace, peer.get("podSelector")) for peer in own]
                yield self.groups(map(chosen, peers_here)), [target]
        for peer in peers:
            keys = (peer.get("namespaces") or {}).get("sameLabels")
            if not keys:
                continue
            alike: dict[tuple[str, ...], list[Chosen]] = {}
            for namespace, target in places:
                labels = self.labels.get(namespace, {})
                if set(keys) <= labels.keys():
                    alike.setdefault(tuple(labels[key] for key in keys), []).append(target)
            for values, targets in alike.items():
                selector = {"matchLabels": dict(zip(keys, values, strict=True))}
                same = chosen(Selection("", peer.get("podSelector"), selector))
                yield self.groups([same]), once(targets)

    def places(self, target: Manifest) -> list[tuple[str, Chosen]]:
        """The namespaces of an appliedTo, each with those who are there."""
        if target.get("group"):
            selections = self.named.selections(self.key(target), True)
        else:
            selections = [self.selection(target)]
        found = []
        for selection in selections:
            if selection.nodes is not None:
                continue
            if selection.home:
                found.append((selection.home, chosen(selection._replace(namespaces=None))))
                continue
            for name, labels in sorted(self.labels.items()):
                if meanings.matches(selection.namespaces or {}, labels):
                    found.append((name, chosen(selection._replace(home=name, namespaces=None))))
        return found

    def key(self, entry: Manifest) -> str:
        return f"{self.home}/{entry['group']}" if self.home else str(entry["group"])

    def targets(self, entries: list[Manifest]) -> list[Chosen]:
        found = [
            self.named.chosen(self.key(entry), True) if entry.get("group") else chosen(self.selection(entry))
            for entry in entries
        ]
        return once(each for each in found if each is not None)

    def selection(self, entry: Manifest) -> Selection:
        if entry.get("service"):
            return Selection(entry["service"]["namespace"], service=entry["service"]["name"])
        if entry.get("nodeSelector") is not None:
            return Selection("", nodes=entry["nodeSelector"])
        account = entry.get("serviceAccount")
        if account:
            label = {meanings.SERVICE_ACCOUNT: account["name"]}
            return Selection(account["namespace"], {"matchLabels": label})
        names = ("podSelector", "namespaceSelector", "externalEntitySelector")
        return Selection(
            "" if entry.get("namespaceSelector") is not None else self.home, *map(entry.get, names)
        )

    # --- documents ---

    def peer(self, rule: Manifest, direction: str, peers: list[Manifest]) -> dict[str, Any]:
        if rule.get("toServices") is not None:
            services = [
                {
                    "name": ("antrea-mc-" if each.get("scope") == "ClusterSet" else "") + each["name"],
                    "namespace": each.get("namespace") or self.home,
                }
                for each in rule["toServices"]
            ]
            return {"toServices": list(map(without_empty, services))} if services else {}
        if not peers:
            named = direction == "Out" and meanings.has_named_port(rule)
            groups = self.groups([chosen(Selection("", None, {}))]) if named else {}
            return {**groups, "ipBlocks": meanings.ANY_ADDRESS}
        found: list[Chosen | None] = []
        blocks: list[Any] = []
        for peer in peers:
            if peer.get("ipBlock"):
                blocks.append(meanings.block_document(peer["ipBlock"]))
            elif peer.get("group"):
                blocks += self.named.blocks(self.key(peer))
                found.append(self.named.chosen(self.key(peer), False))
            elif not peer.get("fqdn"):
                found.append(chosen(self.selection(peer)))
        document = self.groups(each for each in found if each is not None)
        if any(blocks):
            document["ipBlocks"] = [block for block in blocks if block]
        names = [peer["fqdn"] for peer in peers if peer.get("fqdn")]
        return {**document, "fqdns": names} if names else document

    def groups(self, groups: Iterable[Chosen]) -> dict[str, Any]:
        groups = list(groups)
        self.made.peers += groups
        names = distinct(group.name for group in groups)
        return {"addressGroups": names} if names else {}

    def rule(
        self, rule: Manifest, direction: str, side: str, index: int, peer: Any, targets: list[Chosen]
    ) -> dict[str, Any]:
        document: dict[str, Any] = {"direction": direction, "from": {}, "to": {}}
        document[side] = peer
        services = [port_document(port) for port in rule.get("ports") or []]
        services += [service for each in rule.get("protocols") or [] for service in protocol_documents(each)]
        if services:
            document["services"] = services
        if index:
            document["priority"] = index
        document.update(action=rule["action"], enableLogging=rule.get("enableLogging", False))
        if targets:
            document["appliedToGroups"] = [target.name for target in targets]
        for name in ("name", "logLabel"):
            if rule.get(name):
                document[name] = rule[name]
        if rule.get("l7Protocols"):
            document["l7Protocols"] = [
                {kind: without_empty(each[kind]) for kind in each} for each in rule["l7Protocols"]
            ]
        return document


def without_empty(fields: Manifest) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value != ""}


def once(groups: Iterable[Chosen]) -> list[Chosen]:
    """Each group once; two spellings of a selector have one name."""
    return list({group.name: group for group in groups}.values())


def distinct(things: Iterable[Any]) -> list[Any]:
    found: list[Any] = []
    for thing in things:
        if thing not in found:
            found.append(thing)
    return found


def port_document(port: Manifest) -> dict[str, Any]:
    document = meanings.service_document(port)
    for name, written in (("srcPort", "sourcePort"), ("srcEndPort", "sourceEndPort")):
        if port.get(written) is not None:
            document[name] = port[written]
    return document


def protocol_documents(protocol: Manifest) -> Iterable[dict[str, Any]]:
    for name in ("icmp", "igmp"):
        if name in protocol:
            yield {"protocol": name.upper(), **protocol[name]}

"""What policies of policy.networking.k8s.io come to, from the manifests alone (see `native_oracle`)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from tests.computation import meanings
from tests.computation.meanings import Manifest
from tests.computation.native_oracle import Chosen, Compiled, Selection, chosen, distinct

KINDS = ("K8sClusterNetworkPolicy", "AdminNetworkPolicy", "BaselineAdminNetworkPolicy")


def place(policy: Manifest) -> tuple[int, int]:
    """The priorities of the tier and of the policy in it."""
    spec = policy["spec"]
    match meanings.kind_of(policy):
        case "AdminNetworkPolicy":
            return 251, spec["priority"]
        case "BaselineAdminNetworkPolicy":
            return 254, 1
    return {"Admin": 220, "Baseline": 254}[spec["tier"]], spec["priority"]


def action(written: str) -> str:
    return {"Accept": "Allow", "Deny": "Drop"}.get(written, written)


def ports(rule: Manifest) -> list[dict[str, Any]]:
    """As entries of a Kubernetes policy; a named port has no protocol."""
    found: list[dict[str, Any]] = []
    for entry in rule.get("protocols") or []:
        ((kind, port),) = entry.items()
        if kind == "destinationNamedPort":
            found.append({"port": port})
            continue
        wanted = port.get("destinationPort") or {}
        found.append({"protocol": kind.upper(), **_numbers(wanted.get("number"), wanted.get("range"))})
    for entry in rule.get("ports") or []:
        ((kind, port),) = entry.items()
        if kind == "namedPort":
            found.append({"port": port})
        else:
            numbers = _numbers(port.get("port"), port if kind == "portRange" else None)
            found.append({"protocol": port["protocol"] or "TCP", **numbers})
    return found


def _numbers(number: int | None, several: Manifest | None) -> dict[str, int]:
    if several is not None:
        return {"port": several["start"], "endPort": several["end"]}
    return {} if number is None else {"port": number}


def pods(entry: Manifest) -> Selection | None:
    """The pods of a subject or a peer; None where it is about others."""
    if "pods" in entry:
        found = entry["pods"]
        return Selection("", found["podSelector"], found.get("namespaceSelector", {}))
    return Selection("", None, entry["namespaces"]) if "namespaces" in entry else None


def compiled(policy: Manifest) -> Compiled:
    meta, spec, kind = policy["metadata"], policy["spec"], meanings.kind_of(policy)
    subject = pods(spec["subject"])
    assert subject is not None
    made = Compiled({}, [chosen(subject)])
    rules = [
        _rule(made, rule, direction, side, index)
        for name, direction, side in (("ingress", "In", "from"), ("egress", "Out", "to"))
        for index, rule in enumerate(spec.get(name) or [])
    ]
    metadata = {"name": meta["uid"], "uid": meta["uid"]}
    if meta.get("generation"):
        metadata["generation"] = meta["generation"]
    tier, priority = place(policy)
    made.document = {
        "metadata": metadata,
        "appliedToGroups": [subject.name],
        "priority": priority,
        "tierPriority": tier,
        "sourceRef": {"type": kind, "name": meta["name"], "uid": meta["uid"]},
    }
    if rules:
        made.document["rules"] = rules
    return made


def _rule(made: Compiled, rule: Manifest, direction: str, side: str, index: int) -> dict[str, Any]:
    peer, groups = _peer(rule[side])
    verdict, services = action(rule["action"]), ports(rule)
    empty_port = {"port": ""} in services
    if services == [{"port": ""}]:
        peer, groups, services = {}, [], []
    if (empty_port or not all(rule[side])) and verdict != "Allow":  # unknown kinds fail closed
        verdict, peer, groups, services = "Drop", {"ipBlocks": meanings.ANY_ADDRESS}, [], []
    made.peers += groups
    document: dict[str, Any] = {"direction": direction, "from": {}, "to": {}}
    document[side] = peer
    if services:
        document["services"] = services
    if index:
        document["priority"] = index
    document.update(action=verdict, enableLogging=False)
    if rule.get("name"):
        document["name"] = rule["name"]
    return document


def _peer(entries: Iterable[Manifest]) -> tuple[dict[str, Any], list[Chosen]]:
    groups: list[Chosen] = []
    blocks: list[Any] = []
    names: list[str] = []
    for entry in entries:
        selection = pods(entry)
        if selection is not None:
            groups.append(chosen(selection))
        elif "nodes" in entry:
            groups.append(chosen(Selection("", namespaces={}, nodes=entry["nodes"])))  # all addresses
        blocks += [meanings.block_document({"cidr": cidr}) for cidr in entry.get("networks", ())]
        names += [name.rstrip(".") for name in entry.get("domainNames", ())]
    found = {"addressGroups": distinct(group.name for group in groups), "ipBlocks": blocks, "fqdns": names}
    return {name: value for name, value in found.items() if value}, groups

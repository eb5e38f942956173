"""Describe a policy's spec in English. All kinds use similar field names, so they share this code."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from computation.reachability.ends import Traffic

Document = dict[str, Any]


class Rule(NamedTuple):
    """A rule described in words. ``name`` is as in statistics and logs, or "" for a default drop."""

    direction: str
    name: str
    action: str
    peers: str
    traffic: str
    applied_to: str = ""


def selector(written: Document | None) -> str:
    """Describe a label selector. Return "" if it selects everything."""
    written = written or {}
    parts = [f"{key}={value}" for key, value in (written.get("matchLabels") or {}).items()]
    for each in written.get("matchExpressions") or ():
        values = f"({', '.join(each.get('values') or ())})"
        said = {"In": f"in {values}", "NotIn": f"not in {values}", "Exists": "set", "DoesNotExist": "not set"}
        parts.append(f"{each['key']} {said.get(each['operator'], each['operator'])}")
    return ", ".join(parts)


def selected(noun: str, written: Document | None) -> str:
    return f"{noun} with {text}" if (text := selector(written)) else f"all {noun}"


def peer(written: Document, home: str = "") -> str:
    """Describe a peer. ``home`` is the policy's Namespace, if it has one."""
    said = {key: value for key, value in (written.get("pods") or written).items() if value is not None}
    if block := said.get("ipBlock"):
        return str(block["cidr"]) + (f" except {', '.join(block['except'])}" if block.get("except") else "")
    if names := said.get("networks") or said.get("domainNames"):
        return ", ".join(names)
    if "fqdn" in said:
        return str(said["fqdn"])
    if "group" in said:
        return f"{'Group' if home else 'ClusterGroup'} {said['group']}"
    for field, noun in (("serviceAccount", "Pods of ServiceAccount"), ("service", "Service")):
        if field in said:
            return f"{noun} {said[field].get('namespace') or home}/{said[field].get('name', '')}"
    if "nodeSelector" in said or "nodes" in said:
        return selected("Nodes", said.get("nodeSelector") or said.get("nodes"))
    if not said:
        return "nobody"
    if "externalEntitySelector" in said:
        who = selected("ExternalEntities", said["externalEntitySelector"])
    else:
        who = selected("Pods", said.get("podSelector"))
    return f"{who} in {_namespaces(said, home)}" + (
        " of the ClusterSet" if said.get("scope") == "ClusterSet" else ""
    )


def _namespaces(said: Document, home: str) -> str:
    written = said.get("namespaceSelector", said.get("namespaces"))
    if written is None:
        return home or "all Namespaces"
    if written.get("match"):
        return "the same Namespace"
    if labels := written.get("sameLabels"):
        return f"Namespaces with the same {', '.join(labels)}"
    text = selected("Namespaces", written)
    return text if "," in text else text.removeprefix("Namespaces with kubernetes.io/metadata.name=")


def subject(spec: Document, home: str, kubernetes: bool) -> str:
    if kubernetes:
        return peer({"podSelector": spec.get("podSelector") or {}}, home)
    written = [spec["subject"]] if "subject" in spec else spec.get("appliedTo") or ()
    return "; ".join(peer(each, home) for each in written) or "whom each rule names"


def rules(spec: Document, home: str, kubernetes: bool) -> Iterator[Rule]:
    for direction, side in (("ingress", "from"), ("egress", "to")):
        if kubernetes and direction.title() not in spec.get("policyTypes", ()):
            continue
        for number, rule in enumerate(spec.get(direction) or ()):
            peers = [*(rule.get(side) or ()), *({"service": each} for each in rule.get("toServices") or ())]
            yield Rule(
                direction,
                rule.get("name") or f"{direction}[{number}]",
                rule.get("action") or "Allow",
                f"{side} {'; or '.join(peer(each, home) for each in peers) or 'anywhere'}",
                _traffic(rule),
                "; ".join(peer(each, home) for each in rule.get("appliedTo") or ()),
            )
        if kubernetes:
            yield Rule(direction, "", "Drop", "whatever no NetworkPolicy allows", "any port")


def _traffic(rule: Document) -> str:
    text = ", ".join(map(_port, [*(rule.get("ports") or ()), *(rule.get("protocols") or ())])) or "any port"
    layer7 = [
        " ".join([name.upper(), *(fields[key] for key in ("method", "host", "path", "sni") if key in fields)])
        for each in rule.get("l7Protocols") or ()
        for name, fields in each.items()
    ]
    return f"{text}, only {' or '.join(layer7)}" if layer7 else text


def _port(written: Document) -> str:
    if name := written.get("namedPort") or written.get("destinationNamedPort"):
        return f"port {name}"
    for name in ("icmp", "igmp"):
        if name in written:
            details = (
                f"{key.removeprefix(name).removesuffix('Address').lower()} {value}"
                for key, value in written[name].items()
            )
            return " ".join([name.upper(), *details])
    for name in ("tcp", "udp", "sctp"):
        if written.get(name) is not None:
            port = written[name].get("destinationPort") or {}
            return _port({"port": port.get("number"), **(port.get("range") or {}), "protocol": name.upper()})
    port = written.get("portNumber") or written.get("portRange") or written
    numbers = _span(port.get("port") or port.get("start"), port.get("endPort") or port.get("end"))
    source = _span(port.get("sourcePort"), port.get("sourceEndPort"))
    return f"{port.get('protocol') or 'TCP'} {numbers}".rstrip() + (f" from port {source}" if source else "")


def _span(first: object, last: object) -> str:
    return "–".join(str(each) for each in (first, last) if each)


def port_word(traffic: Traffic) -> str:
    """Format a port and protocol as ``80``, ``53/udp`` or ``icmp``."""
    protocol = "" if traffic.protocol in ("TCP", None) else str(traffic.protocol).lower()
    return "/".join(filter(None, (str(traffic.port or ""), protocol)))

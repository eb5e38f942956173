"""The rules of Kubernetes' and Antrea's objects, one short function each, over manifests.

They import nothing of the project: the oracles are made of them.
"""

from __future__ import annotations

import base64
import ipaddress
import uuid
from collections.abc import Mapping
from typing import Any

Manifest = Mapping[str, Any]
IPAddress = ipaddress.IPv4Address | ipaddress.IPv6Address

GROUP_NAMESPACE = uuid.UUID("e4f24a48-ca1f-4d5b-819c-ea7632b22115")
LOGGING = "networkpolicy.antrea.io/enable-logging"
SERVICE_ACCOUNT = "internal.antrea.io/service-account"
ANY_ADDRESS = [
    {"cidr": {"ip": base64.b64encode(bytes(10) + b"\xff\xff" + bytes(4)).decode()}},
    {"cidr": {"ip": base64.b64encode(bytes(16)).decode()}},
]


def matches(selector: Manifest, labels: Mapping[str, str]) -> bool:
    for key, value in (selector.get("matchLabels") or {}).items():
        if labels.get(key) != value:
            return False
    for expression in selector.get("matchExpressions") or []:
        key, values = expression["key"], expression.get("values") or []
        match expression["operator"]:
            case "In":
                fits = key in labels and labels[key] in values
            case "NotIn":
                fits = key not in labels or labels[key] not in values
            case "Exists":
                fits = key in labels
            case "DoesNotExist":
                fits = key not in labels
            case operator:
                raise ValueError(f"no label selector operator is called {operator!r}")
        if not fits:
            return False
    return True


def selector_text(selector: Manifest) -> str:
    """The canonical text: requirements sorted by key, values sorted."""
    parts = [(key, f"{key}={value}") for key, value in (selector.get("matchLabels") or {}).items()]
    for expression in selector.get("matchExpressions") or []:
        key, values = expression["key"], ",".join(sorted(expression.get("values") or []))
        texts = {
            "In": f"{key} in ({values})",
            "NotIn": f"{key} notin ({values})",
            "Exists": key,
            "DoesNotExist": f"!{key}",
        }
        parts.append((key, texts[expression["operator"]]))
    return ",".join(text for _, text in sorted(parts, key=lambda part: part[0]))


def kind_of(manifest: Manifest) -> str:
    """The kind; where Antrea and Kubernetes have one of that name, the lesser known goes by another."""
    kind: str = manifest["kind"]
    group = manifest.get("apiVersion", "").partition("/")[0]
    others = {
        ("crd.antrea.io", "NetworkPolicy"): "AntreaNetworkPolicy",
        ("policy.networking.k8s.io", "ClusterNetworkPolicy"): "K8sClusterNetworkPolicy",
    }
    return others.get((group, kind), kind)


def group_name(
    home: str,
    pods: Manifest | None,
    namespaces: Manifest | None,
    entities: Manifest | None = None,
    nodes: Manifest | None = None,
    service: str = "",
) -> str:
    if service:
        return str(uuid.uuid5(GROUP_NAMESPACE, f"{home}/{service}"))
    parts = [f"namespace={home}"] if home else []
    if namespaces is not None:
        parts = [f"namespaceSelector={selector_text(namespaces)}"]
    for name, selector in (("podSelector", pods), ("eeSelector", entities), ("nodeSelector", nodes)):
        if selector is not None:
            parts.append(f"{name}={selector_text(selector)}")
    return str(uuid.uuid5(GROUP_NAMESPACE, " And ".join(sorted(parts))))


def pod_ips(pod: Manifest) -> list[str]:
    return [entry["ip"] for entry in (pod.get("status") or {}).get("podIPs") or []]


def named_ports(pod: Manifest) -> tuple[tuple[int, str, str], ...]:
    """(number, name, protocol) of the named ports of the containers that stay: sidecars are among them."""
    spec = pod["spec"]
    sidecars = [one for one in spec.get("initContainers") or [] if one.get("restartPolicy") == "Always"]
    return tuple(
        (port["containerPort"], port["name"], port.get("protocol") or "TCP")
        for container in [*(spec.get("containers") or []), *sidecars]
        for port in container.get("ports") or []
        if port.get("name")
    )


def entity_ips(entity: Manifest) -> list[str]:
    return [endpoint["ip"] for endpoint in entity["spec"].get("endpoints") or []]


def entity_ports(entity: Manifest) -> tuple[tuple[int, str, str], ...]:
    """All of them, named or not."""
    ports = entity["spec"].get("ports") or []
    return tuple((port["port"], port.get("name") or "", port["protocol"]) for port in ports)


def external_node(entity: Manifest) -> str:
    """By what name the agent asks that enforces policies on an ExternalEntity."""
    node = entity["spec"].get("externalNode") or ""
    owners = entity["metadata"].get("ownerReferences") or [{"kind": ""}]
    return (
        f"{entity['metadata']['namespace']}/{node}" if node and owners[0]["kind"] == "ExternalNode" else node
    )


def node_ips(node: Manifest) -> list[str]:
    """For tests whose Nodes have internal addresses and pod CIDRs that can be read."""
    own = [each["address"] for each in node["status"]["addresses"] if each["type"] == "InternalIP"]
    own = list({":" in address: address for address in reversed(own)}.values())  # the first of each family
    if not own:
        return []
    cidrs = (node.get("spec") or {}).get("podCIDRs") or []
    return sorted({*own, *[str(ipaddress.ip_address(cidr.partition("/")[0]) + 1) for cidr in cidrs]})


def has_named_port(rule: Manifest) -> bool:
    return any(isinstance(entry.get("port"), str) for entry in rule.get("ports") or [])


def in_cidr(address: IPAddress, cidr: str) -> bool:
    """A CIDR that cannot be read contains nothing."""
    try:
        network = ipaddress.ip_network(cidr if "/" in cidr else "", strict=False)
    except ValueError:
        return False
    return address.version == network.version and address in network


def address_text(address: IPAddress) -> str:
    raw = address.packed if address.version == 6 else bytes(10) + b"\xff\xff" + address.packed
    return base64.b64encode(raw).decode()


def net_document(cidr: str) -> dict[str, Any]:
    text, slash, length = cidr.partition("/")
    address = ipaddress.ip_address(text)
    if not slash or not 0 <= int(length) <= address.max_prefixlen:
        raise ValueError(cidr)
    document: dict[str, Any] = {"ip": address_text(address)}
    if int(length):
        document["prefixLength"] = int(length)
    return document


def block_document(block: Manifest) -> dict[str, Any] | None:
    """None for a block that cannot be read: it is skipped."""
    try:
        document: dict[str, Any] = {"cidr": net_document(block["cidr"])}
        excepted = [net_document(each) for each in block.get("except") or []]
    except ValueError:
        return None
    if excepted:
        document["except"] = excepted
    return document


def service_document(entry: Manifest) -> dict[str, Any]:
    document: dict[str, Any] = {"protocol": entry.get("protocol") or "TCP"}
    for name in ("port", "endPort"):
        if entry.get(name) is not None:
            document[name] = entry[name]
    return document

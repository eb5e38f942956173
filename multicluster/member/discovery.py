"""Discover this cluster's addresses: those of its Nodes, Pods and Services."""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Network

import msgspec

from apis.multicluster import names
from client.errors import ApiError
from client.resources import SERVICE_CIDRS, SERVICES
from client.rest import RestClient
from multicluster.store import annotations_of, decode


@dataclass(frozen=True, slots=True)
class Node:
    name: str
    addresses: tuple[IPv4Network, ...]
    pod_cidrs: tuple[IPv4Network, ...]
    candidate: bool  # annotated as a gateway, and Ready
    internal_ip: str
    gateway_ip: str  # empty if the Node has no usable address
    invalid_annotation: str | None = None  # a value of the gateway annotation other than true or false


def _ipv4(texts: Iterable[str]) -> tuple[IPv4Network, ...]:
    found = []
    for text in texts:
        with suppress(ValueError):
            found.append(IPv4Network(text, strict=False))
    return tuple(found)


def _first_address(texts: Iterable[str]) -> str:
    return next((str(each[0]) for each in _ipv4(texts) if each.prefixlen == 32), "")


def read_node(precedence: str, raw: bytes | msgspec.Raw) -> Node:
    node = decode(raw)
    spec, status, annotations = node.get("spec") or {}, node.get("status") or {}, annotations_of(node)
    internal, external = (
        [each.get("address", "") for each in status.get("addresses") or () if each.get("type") == kind]
        for kind in ("InternalIP", "ExternalIP")
    )
    chosen = external if precedence in ("public", "external") else internal
    if names.GATEWAY_IP in annotations:
        chosen = [annotations[names.GATEWAY_IP]]
    conditions = {each.get("type"): each.get("status") for each in status.get("conditions") or ()}
    value = annotations.get(names.GATEWAY, "false")  # other values count as true, as in Antrea
    return Node(
        node["metadata"]["name"],
        _ipv4(_first_address([each]) for each in {*internal, *external, *chosen}),
        _ipv4(spec.get("podCIDRs") or [spec.get("podCIDR", "")]),
        value.lower() != "false" and conditions.get("Ready") == "True",
        _first_address(internal),
        _first_address(chosen),
        None if value.lower() in ("true", "false") else value[:40],
    )


async def discover_service_cidr(kube: RestClient, namespace: str) -> str:
    """Return the IPv4 Service range, or "" if the API does not reveal it.

    Kubernetes 1.33 has the ServiceCIDR object. Older versions name the range when they reject a ClusterIP.
    """
    try:
        cidrs = decode(await kube.get(SERVICE_CIDRS.path("kubernetes")))["spec"].get("cidrs") or ()
        return next(map(str, _ipv4(cidrs)), "")
    except ApiError as error:
        if error.status not in (403, 404):
            raise
    spec = {"clusterIP": "0.0.0.0", "ports": [{"port": 443}]}
    probe = {"apiVersion": "v1", "kind": "Service", "metadata": {"generateName": "probe-"}, "spec": spec}
    try:
        await kube.create(SERVICES.path(namespace=namespace), probe, {"dryRun": "All"})
    except ApiError as error:
        if error.status not in (403, 422):
            raise
        return next(map(str, _ipv4(re.findall(r"valid IPs is ([\d.]+/\d+)", error.message))), "")
    return ""

"""The ClusterInfoImport annotation with the ranges that agents drop while no tunnel leads to the cluster."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from ipaddress import IPv4Network

from apis.multicluster import details, names

ANNOTATION = names.PREFIX + "guarded-ranges"
API_PORTS = (443, 6443)  # the host's TCP packets to these ports are never dropped


def encode(ranges: Iterable[IPv4Network]) -> str:
    return details.encode([str(each) for each in ranges])


def decode(annotations: Mapping[str, str]) -> tuple[IPv4Network, ...]:
    """Return the ranges, or none if the annotation is absent. Raises ValueError."""
    return tuple(map(IPv4Network, details.decode(annotations, ANNOTATION, list[str]) or ()))

"""Translate ``SRC DST:PORT`` into flow filters. Names are not looked up, because flows outlive their Pods."""

from __future__ import annotations

import re

from msgspec.structs import replace

from antctl.connections import destination
from antctl.connections.ends import KINDS
from antctl.errors import CommandError
from apis.flow.domains import domain_pattern
from apis.flow.query import FlowQuery

_PREFIXES = {"Pod": "", "Service": "service/", "Deployment": "workload/"}


def with_connection(query: FlowQuery, source: str, target: str, namespace: str) -> FlowQuery:
    """Add the positional arguments to a query. Raises CommandError."""
    query = with_port(replace(query, destination=target))
    target = domain_pattern(query.destination) or _filter(query.destination, namespace)
    return replace(query, source=_filter(source, namespace), destination=target)


def with_port(query: FlowQuery) -> FlowQuery:
    """Move a port or protocol from the destination into its own filter. Raises CommandError."""
    name, port, protocol = destination.parse(query.destination)
    if port is not None and query.port:
        raise CommandError("the port is given twice: remove it from the destination or from the port filter")
    if port is not None:
        # TCP is only the default: it must not contradict the protocol filter.
        explicit = query.destination.upper().endswith(f"/{protocol}")
        suffix = f"/{protocol.lower()}" if explicit or not query.protocol else ""
        return replace(query, destination=name, port=f"{port}{suffix}")
    return replace(query, destination=name, protocol=query.protocol if protocol == "TCP" else protocol)


def _filter(text: str, namespace: str) -> str:
    if text == "outside" or ":" in text or re.fullmatch("[0-9./]+", text):
        return text
    first, _, rest = text.partition("/")
    prefix = "" if text.endswith("*") else "workload/"
    if rest and first == "workload":
        text = rest
    elif rest and (kind := KINDS.get(first.lower())):
        if kind not in _PREFIXES:
            raise CommandError(f"flows are not selected by {kind}: use its IP address")
        prefix, text = _PREFIXES[kind], rest
    elif not rest and "." in text:
        raise CommandError(
            f"flows cannot be selected by {text}: only the destination can be a domain name, "
            "written as api.example.com or '*.example.com'"
        )
    return prefix + (text if "/" in text else f"{namespace}/{text}")

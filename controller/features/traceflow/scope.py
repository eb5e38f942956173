"""Restrict the spec of a LocalTraceflow to the Pods of its Namespace.

No check looks at the cluster, so an error never reveals what exists in another Namespace.
"""

from __future__ import annotations

from typing import Final

import msgspec

from apis.antrea.traceflows import End, TraceflowSpec
from apis.validation.formats import dns_label, dns_subdomain
from apiserver import errors
from apiserver.resources import Object

_SYN: Final = 2


def restrict(document: Object, namespace: str) -> Object:
    """Return the spec for the Traceflow, with default Namespaces. Raises BadRequest and Forbidden."""
    try:
        spec = msgspec.convert(document, TraceflowSpec)
    except msgspec.ValidationError as error:
        raise errors.bad_request(f"spec: {error}") from error
    document = dict(document)
    for field, end in (("source", spec.source), ("destination", spec.destination)):
        _check_end(f"spec.{field}", end, namespace)
        if end.pod or end.service:
            document[field] = {**document[field], "namespace": end.namespace or namespace}
    if not spec.source.pod and not (spec.live_traffic and spec.destination.pod):
        raise errors.bad_request(
            f"spec.source.pod must name a Pod of Namespace {namespace}; "
            "for live traffic, spec.destination.pod is enough"
        )
    tcp = spec.packet.transport_header.tcp
    if not spec.live_traffic and tcp is not None and tcp.flags not in (None, _SYN):
        raise _forbidden(
            "spec.packet.transportHeader.tcp.flags: a LocalTraceflow sends only SYN (2), "
            "because other flags can end a real connection"
        )
    return document


def _check_end(field: str, end: End, namespace: str) -> None:
    if sum(map(bool, (end.pod, end.service, end.ip))) > 1:
        raise errors.bad_request(f"{field}: set only one of pod, service and ip")
    name = end.pod or end.service
    if (end.namespace and dns_label(end.namespace)) or (name and dns_subdomain(name)):
        raise errors.bad_request(f"{field}: the Namespace or the name is not a valid Kubernetes name")
    if end.pod and end.namespace not in ("", namespace):
        raise _forbidden(
            f"{field}: a LocalTraceflow can name only Pods of Namespace {namespace}. Name a peer in another "
            "Namespace by its IP address, or a destination by its Service"
        )


def _forbidden(message: str) -> errors.StatusError:
    return errors.StatusError(403, "Forbidden", message)

"""Parse and validate the spec of a ConnectionReview."""

from __future__ import annotations

import ipaddress
from typing import Final

import msgspec

from apis.addresses import to_bytes
from apiserver.errors import bad_request
from apiserver.resources import Object
from computation.reachability.ends import Traffic

PROTOCOLS: Final = ("TCP", "UDP", "SCTP", "ICMP")


class ObjectName(msgspec.Struct):
    name: str = ""
    namespace: str = ""


class ConnectionEnd(msgspec.Struct, rename="camel"):
    pod: ObjectName | None = None
    node: str = ""
    ip: str = ""
    fqdn: str = ""
    cluster: str = ""
    label_identity: str = ""


class ServiceFrontend(msgspec.Struct, rename="camel"):
    ip: str = ""
    port: int = 0
    port_name: str = ""


class Question(msgspec.Struct, rename="camel"):
    source: ConnectionEnd = msgspec.field(default_factory=ConnectionEnd)
    destination: ConnectionEnd = msgspec.field(default_factory=ConnectionEnd)
    service: ObjectName | None = None
    protocol: str = ""
    port: int = 0
    frontend: ServiceFrontend | None = None
    entry_node: str = ""

    @property
    def traffic(self) -> Traffic:
        return Traffic(self.protocol or "TCP", self.port or None)


def read(body: Object, namespace: str = "default") -> Question:
    """Parse the spec, using ``namespace`` as the default Namespace. Raises BadRequest."""
    try:
        question = msgspec.convert(body.get("spec") or {}, Question)
    except msgspec.ValidationError as error:
        raise bad_request(f"spec: {error}") from None
    _check(question.source, "spec.source")
    if question.frontend is None:
        _check(question.destination, "spec.destination")
    elif question.service is None or not question.service.name:
        raise bad_request("spec.service.name must be set together with spec.frontend")
    elif not 0 <= question.frontend.port <= 65535:
        raise bad_request(f"spec.frontend.port: {question.frontend.port} is not between 1 and 65535")
    for name in (question.source.pod, question.destination.pod, question.service):
        if name is not None:
            name.namespace = name.namespace or namespace
    if question.source.fqdn:
        raise bad_request("spec.source.fqdn: policies cannot match a source by name: give its IP")
    if question.protocol and question.protocol not in PROTOCOLS:
        raise bad_request(f"spec.protocol: {question.protocol!r} is none of {', '.join(PROTOCOLS)}")
    if not 0 <= question.port <= 65535:
        raise bad_request(f"spec.port: {question.port} is not between 1 and 65535")
    if question.port and question.protocol == "ICMP":
        raise bad_request("spec.port: ICMP has no ports")
    return question


def _check(end: ConnectionEnd, field: str) -> None:
    if sum(map(bool, (end.pod, end.node, end.ip, end.fqdn))) != 1:
        raise bad_request(f"{field}: exactly one of pod, node, ip and fqdn must be set")
    if end.pod is not None and not end.pod.name:
        raise bad_request(f"{field}.pod.name must be set")
    if (end.cluster or end.label_identity) and not (end.cluster and end.ip and field == "spec.source"):
        raise bad_request(f"{field}: only a source can be in another cluster; it needs both ip and cluster")
    if end.ip:
        address_of(end.ip, f"{field}.ip")


def address_of(text: str, field: str) -> bytes:
    """Parse an IP address into 16 bytes. Raises BadRequest."""
    try:
        return to_bytes(str(ipaddress.ip_address(text)))
    except ValueError:
        raise bad_request(f"{field}: {text!r} is not an IP address") from None

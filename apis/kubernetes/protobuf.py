"""Decode protobuf Pod lists into the same structs that apis.kubernetes.codec builds from JSON.

kube-apiserver needs a quarter of the CPU for protobuf, and most of a cluster's objects are Pods. Decoding is
cheaper too, because repeated values are decoded once and shared, so callers must not modify the structs.
Other kinds use JSON, which is faster for a policy's many small messages.

Go's protobuf writes an unset string as empty and omits an empty list or map, which matches ``omitempty``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import lru_cache
from sys import intern
from typing import Any, Final, Generic, TypeVar

from google.protobuf.message import DecodeError

from apis.envelope import EnvelopeError, field, fields
from apis.kubernetes import partial_pb2 as pb
from apis.kubernetes.codec import Malformed
from apis.kubernetes.core import (
    ANNOUNCED,
    Container,
    ContainerPort,
    Pod,
    PodCondition,
    PodIP,
    PodSpec,
    PodStatus,
)
from apis.kubernetes.meta import ObjectMeta

T = TypeVar("T")

ITEMS: Final = 2  # the number of the field of a list that has the objects
_SHARED: Final = 1024  # values of a kind that are kept


class ListCodec(Generic[T]):
    """Decodes protobuf lists of one kind. ``parse`` reads the list; ``convert`` turns an item into
    a struct.
    """

    def __init__(self, kind: str, parse: Callable[[bytes], Any], convert: Callable[[Any], T]) -> None:
        self.kind = kind
        self._parse = parse
        self._convert = convert

    def objects(self, part: bytes) -> Iterator[T | Malformed]:
        """Decode the objects of a protobuf list, or of a chunk of it that ends at a field boundary."""
        try:
            items = self._parse(part).items[:]
        except DecodeError:
            yield from self._each(part)
            return
        convert = self._convert
        for item in items:
            try:
                found: T | Malformed = convert(item)
            except DecodeError as error:
                found = Malformed(self.kind, item.metadata.namespace, item.metadata.name, str(error))
            yield found

    def _each(self, part: bytes) -> Iterator[T | Malformed]:
        """Decode the objects one by one, so that a malformed one does not affect the others."""
        for number, raw in fields(part):
            if number != ITEMS or not isinstance(raw, bytes):
                continue
            alone = field(ITEMS, raw)
            try:
                self._parse(alone)
            except DecodeError as error:
                yield Malformed(self.kind, *_named(raw), str(error))
            else:
                yield from self.objects(alone)


def _named(item: bytes) -> tuple[str, str]:
    """Namespace and name of an object, as far as they can be read."""
    found = {3: "", 1: ""}
    try:
        metadata = next((raw for number, raw in fields(item) if number == 1), b"")
        for number, raw in fields(metadata if isinstance(metadata, bytes) else b""):
            if number in found and isinstance(raw, bytes):
                found[number] = raw.decode("utf-8", "replace")
    except EnvelopeError:
        pass
    return found[3], found[1]


# This code determines the controller's start time with 100,000 Pods. Each access to a message or repeated
# field creates a new wrapper. Iterating over a repeated field raises an internal exception, so it is copied
# with [:] first.


def _metadata(meta: pb.ObjectMeta) -> ObjectMeta:
    entries = meta.labels
    labels = {intern(entry.key): entry.value for entry in entries[:]} if entries else None
    return ObjectMeta(meta.name, meta.namespace, meta.uid, meta.resourceVersion, meta.generation, labels)


_PLAIN: Final = Container()
_ANNOUNCED: Final = ANNOUNCED.encode()


def _containers(messages: list[pb.Container]) -> tuple[Container, ...]:
    found = []
    for container in messages:
        ports, policy = container.ports, container.restartPolicy
        if ports or policy:
            found.append(Container(tuple(map(_container_port, ports[:])) or None, policy))
        else:
            found.append(_PLAIN)
    return tuple(found)


def _pod(pod: pb.Pod) -> Pod:
    spec, status = pod.spec, pod.status
    addresses = [PodIP(address.ip) for address in status.podIPs[:]]
    conditions = [_condition(raw) for raw in status.conditions[:] if _ANNOUNCED in raw]
    return Pod(
        _metadata(pod.metadata),
        PodSpec(
            spec.nodeName,
            spec.hostNetwork,
            spec.serviceAccountName,
            _containers(spec.containers[:]) or None,
            _containers(initial[:]) if (initial := spec.initContainers) else None,
        ),
        PodStatus(status.phase, tuple(addresses) or None, tuple(conditions) or None),
    )


def _condition(raw: bytes) -> PodCondition:
    condition = pb.PodCondition.FromString(raw)
    return PodCondition(condition.type, condition.message or None)


@lru_cache(_SHARED)
def _container_port(raw: bytes) -> ContainerPort:
    port = pb.ContainerPort.FromString(raw)
    return ContainerPort(port.containerPort, port.name, port.protocol or "TCP", port.hostPort)


PODS: Final = ListCodec("Pod", pb.PodList.FromString, _pod)

"""Read the Pods' requests for an AF_XDP port, and choose which of them get one."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence, Set
from typing import NamedTuple

import msgspec

from apis.kubernetes.core import PodStatus
from apis.kubernetes.meta import IdentityMeta

ANNOTATION = "pod.antrea.io/afxdp"


class Request(NamedTuple):
    """A Pod with the annotation. Requests sort by age."""

    created: str
    namespace: str
    name: str
    uid: str
    is_valid: bool = True
    host_network: bool = False

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}"


class _Annotations(msgspec.Struct):
    value: str = msgspec.field(name=ANNOTATION, default="false")


class _Meta(IdentityMeta):
    created: str | None = msgspec.field(name="creationTimestamp", default=None)
    annotations: _Annotations | None = None


class _Spec(msgspec.Struct, rename="camel"):
    host_network: bool | None = None


class _Pod(msgspec.Struct):
    metadata: _Meta = msgspec.field(default_factory=_Meta)
    spec: _Spec = msgspec.field(default_factory=_Spec)
    status: PodStatus = msgspec.field(default_factory=PodStatus)


_decode = msgspec.json.Decoder(_Pod).decode


def read_request(raw: bytes | msgspec.Raw) -> Request | None:
    """Decode a Pod for an ``Informer``. Return None if it does not ask for AF_XDP, or has ended."""
    pod = _decode(raw)
    meta = pod.metadata
    if meta.annotations is None or meta.annotations.value == "false" or pod.status.has_ended:
        return None
    is_valid, host_network = meta.annotations.value == "true", bool(pod.spec.host_network)
    return Request(meta.created or "", meta.namespace, meta.name, meta.uid, is_valid, host_network)


def choose(requests: Collection[Request], holders: Set[Request], limit: int) -> Sequence[Request]:
    """Return up to ``limit`` requests, first those that have a port already.

    Within both groups, each place goes to the oldest Pod of the Namespaces that have the fewest places.
    """
    chosen: list[Request] = []
    places = Counter[str]()
    remaining = set(requests)
    while remaining and len(chosen) < limit:
        best = min(remaining, key=lambda each: (each not in holders, places[each.namespace], each))
        remaining.remove(best)
        places[best.namespace] += 1
        chosen.append(best)
    return chosen

"""Read the bandwidth annotations of Pods, with the units and the range that container runtimes accept."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from apis import quantity
from client.resources import PODS
from client.rest import RestClient

INGRESS, EGRESS = "kubernetes.io/ingress-bandwidth", "kubernetes.io/egress-bandwidth"
_VALID = range(10**3, 10**15 + 1)  # bits per second
_CONFIG_HASH = "kubernetes.io/config.hash"  # the UID by which the runtime knows a static Pod


class Limits(NamedTuple):
    """A Pod's limits in bits per second. Zero is no limit."""

    ingress: int = 0
    egress: int = 0


class AnnotatedPod(NamedTuple):
    uid: str
    config_hash: str
    ingress: int | None  # None if the annotation is invalid
    egress: int | None
    problems: tuple[str, ...]

    def has_uid(self, uid: str) -> bool:
        """Return whether a sandbox with this Pod UID, which some runtimes omit, belongs to the Pod."""
        return uid in ("", self.uid, self.config_hash)

    def limits(self, previous: Limits) -> Limits:
        """Return the Pod's limits. An invalid annotation leaves the previous one in place."""
        return Limits(
            previous.ingress if self.ingress is None else self.ingress,
            previous.egress if self.egress is None else self.egress,
        )


class _Metadata(msgspec.Struct):
    uid: str = ""
    annotations: dict[str, str] | None = None


class _Spec(msgspec.Struct, rename="camel"):
    host_network: bool | None = None


class _Pod(msgspec.Struct):
    metadata: _Metadata
    spec: _Spec = msgspec.field(default_factory=_Spec)


class _List(msgspec.Struct):
    items: list[msgspec.Raw] | None = None


def _rate(text: str | None) -> int | None:
    if text is None:
        return 0
    try:
        rate = quantity.whole(text)
    except (ValueError, ArithmeticError):
        return None
    return rate if rate in _VALID else None


def read_pod(raw: bytes | msgspec.Raw) -> AnnotatedPod | None:
    """Decode a Pod, or return None if it uses the host's network."""
    pod = msgspec.json.decode(raw, type=_Pod)
    if pod.spec.host_network:
        return None
    annotations = pod.metadata.annotations or {}
    rates = {name: _rate(annotations.get(name)) for name in (INGRESS, EGRESS)}
    problems = tuple(
        f"The annotation {name} is ignored, because {annotations[name][:40]!r} is not a quantity from 1k to "
        "1P. Set it to a number of bits per second, such as 10M."
        for name, rate in rates.items()
        if rate is None
    )
    config_hash = annotations.get(_CONFIG_HASH, "")
    return AnnotatedPod(pod.metadata.uid, config_hash, rates[INGRESS], rates[EGRESS], problems)


async def fetch_pod(client: RestClient, namespace: str, name: str) -> AnnotatedPod | None:
    """Return the named Pod, or None. Raises ApiError, ConnectionFailed and msgspec.DecodeError."""
    # The agent's role permits list, but not get.
    found = await client.get(PODS.path(namespace=namespace), {"fieldSelector": f"metadata.name={name}"})
    return next(map(read_pod, msgspec.json.decode(found, type=_List).items or ()), None)

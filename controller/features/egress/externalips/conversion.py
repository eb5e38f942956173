"""Convert ExternalIPPools. A CIDR of one or two IPs is usable in v1alpha2 but empty in v1beta1.

Antrea 1.x manifests write a single IP as ``10.0.0.1/32``. Later versions exclude a CIDR's first and last IPs,
so such a range becomes ``start`` and ``end`` in v1beta1.

If a round trip would change the ranges' notation, an annotation preserves the original. It is ignored once it
no longer matches the ranges, so users can edit them freely.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

import msgspec

from apis.addresses import AddressError
from apis.ippools import cidr_range
from apiserver.resources import Object
from controller.core.conversions.versions import VersionConverter

WRITTEN_AS_V1ALPHA2: Final = "crd.antrea.io/v1alpha2-ip-ranges"
WRITTEN_AS_V1BETA1: Final = "crd.antrea.io/v1beta1-ip-ranges"
# Kubernetes limits an object's annotations to 256 KiB. Longer lists lose only their original notation.
LONGEST: Final = 64 * 1024

Ranges = list[Any]
Rule = Callable[[Ranges], Ranges]


def _upgrade(pool: Object) -> None:
    _convert(pool, _usable, _unchanged, written=WRITTEN_AS_V1BETA1, keep=WRITTEN_AS_V1ALPHA2)


def _downgrade(pool: Object) -> None:
    _convert(pool, _unchanged, _usable, written=WRITTEN_AS_V1ALPHA2, keep=WRITTEN_AS_V1BETA1)


def _convert(pool: Object, there: Rule, back: Rule, *, written: str, keep: str) -> None:
    """Convert a pool's IP ranges in place to the other API version, so that a round trip is lossless.

    ``there`` converts and ``back`` is its inverse. The original notation is restored from the annotation
    ``written``, or saved in the annotation ``keep``.
    """
    spec = pool.get("spec")
    ranges = spec.get("ipRanges") if isinstance(spec, dict) else None
    if not isinstance(spec, dict) or not isinstance(ranges, list):
        return
    original, simply = _read(pool, written), there(ranges)
    if original is not None and original != simply and back(original) == ranges:
        spec["ipRanges"] = original
        _annotate(pool, written, None)
        return
    spec["ipRanges"] = simply
    if back(simply) != ranges:
        text = msgspec.json.encode(ranges).decode()
        _annotate(pool, keep, text if len(text) <= LONGEST else None)


def _unchanged(ranges: Ranges) -> Ranges:
    return ranges


def _usable(ranges: Ranges) -> Ranges:
    return [_without_short_cidr(item) for item in ranges]


def _without_short_cidr(item: Any) -> Any:
    if not isinstance(item, dict) or not isinstance(item.get("cidr"), str) or {"start", "end"} & item.keys():
        return item
    try:
        addresses = cidr_range(item["cidr"])
    except AddressError:
        return item  # admission gives a clearer error than a failed conversion
    if addresses.size > 2:
        return item
    rest = {key: value for key, value in item.items() if key != "cidr"}
    return {**rest, "start": str(addresses.first), "end": str(addresses.last)}


def _read(pool: Object, annotation: str) -> Ranges | None:
    annotations = (pool.get("metadata") or {}).get("annotations") or {}
    text = annotations.get(annotation)
    if not isinstance(text, str) or len(text) > LONGEST:
        return None
    try:
        return msgspec.json.decode(text, type=list)
    except (msgspec.MsgspecError, RecursionError):
        return None


def _annotate(pool: Object, annotation: str, text: str | None) -> None:
    metadata = pool.setdefault("metadata", {})
    annotations = dict(metadata.get("annotations") or {})
    annotations.pop(annotation, None)
    if text is not None:
        annotations[annotation] = text
    if annotations:
        metadata["annotations"] = annotations
    else:
        metadata.pop("annotations", None)


external_ip_pool: Final = VersionConverter(_upgrade, _downgrade)

"""Decode the few fields of Pods, Namespaces and LabelIdentities that determine a Pod's identity."""

from __future__ import annotations

import msgspec

from apis.multicluster.stretched import LABEL_IDENTITIES


class _Annotations(msgspec.Struct, frozen=True, gc=False):
    static_uid: str = msgspec.field(name="kubernetes.io/config.mirror", default="")


class Metadata(msgspec.Struct, gc=False):
    uid: str = ""
    labels: dict[str, str] | None = None
    annotations: _Annotations | None = None

    def has_uid(self, uid: str) -> bool:
        """Return whether a sandbox with this Pod UID, which some runtimes omit, belongs to the Pod."""
        return uid in ("", self.uid) or (self.annotations is not None and self.annotations.static_uid == uid)


class _Object(msgspec.Struct, gc=False):
    metadata: Metadata


_decode = msgspec.json.Decoder(_Object).decode


def read_metadata(raw: bytes | msgspec.Raw) -> Metadata:
    return _decode(raw).metadata


def read_id(raw: bytes | msgspec.Raw) -> int | None:
    """Return a LabelIdentity's ID. Its label is not kept, because the object's name is the label's hash."""
    spec = LABEL_IDENTITIES.object(raw).spec
    return spec.id if spec.is_valid else None

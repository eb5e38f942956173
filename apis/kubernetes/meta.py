"""The parts of Kubernetes' object and list metadata that this project reads.

All structs of this package decode *partially*: the parser skips unused fields, such as managedFields and
volumes. Every field has a default, because a sender may omit an empty value or write null.
"""

from __future__ import annotations

import msgspec


class ObjectMeta(msgspec.Struct, gc=False, rename="camel", omit_defaults=True):
    """Identity, version and labels of an object."""

    name: str = ""
    namespace: str = ""
    uid: str = ""
    resource_version: str = ""
    generation: int = 0
    labels: dict[str, str] | None = None


class TimestampedMeta(ObjectMeta):
    """ObjectMeta with the creation time, for objects that expire or are handled oldest first."""

    creation_timestamp: str = ""


class IdentityMeta(msgspec.Struct, gc=False, rename="camel"):
    """Only the identity, which is cheap to decode and readable even if other fields are malformed."""

    name: str = ""
    namespace: str = ""
    uid: str = ""


class AnnotatedMeta(IdentityMeta):
    """Identity, all annotations and the creation time."""

    annotations: dict[str, str] | None = None
    creation_timestamp: str | None = None


class VersionMeta(msgspec.Struct, gc=False, rename="camel"):
    """Only the version, so that a watch can advance past a malformed object."""

    resource_version: str = ""


class ListMeta(msgspec.Struct, gc=False, rename="camel", omit_defaults=True):
    """The version of a list, and the token that asks for its next page ("" on the last one)."""

    resource_version: str = ""
    continue_: str = msgspec.field(default="", name="continue")
    remaining_item_count: int | None = None


class NamedObject(msgspec.Struct, gc=False):
    """An object of any kind, reduced to its identity."""

    metadata: IdentityMeta = msgspec.field(default_factory=IdentityMeta)


class VersionedObject(msgspec.Struct, gc=False):
    """An object of any kind, reduced to its version."""

    metadata: VersionMeta = msgspec.field(default_factory=VersionMeta)


class Condition(msgspec.Struct, rename="camel", omit_defaults=True):
    """One entry of ``status.conditions``. ``status`` is True, False or Unknown."""

    type: str = ""
    status: str = ""
    last_transition_time: str | None = None
    reason: str = ""
    message: str = ""
    observed_generation: int | None = None

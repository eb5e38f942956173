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


class ListMeta(msgspec.Struct, gc=False, rename="camel", omit_defaults=True):
    """The version of a list, and the token that asks for its next page ("" on the last one)."""

    resource_version: str = ""
    continue_: str = msgspec.field(default="", name="continue")
    remaining_item_count: int | None = None


class Condition(msgspec.Struct, rename="camel", omit_defaults=True):
    """One entry of ``status.conditions``. ``status`` is True, False or Unknown."""

    type: str = ""
    status: str = ""
    last_transition_time: str | None = None
    reason: str = ""
    message: str = ""
    observed_generation: int | None = None

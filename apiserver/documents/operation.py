"""Types that describe a write, its admission and its result; also name generation."""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from apiserver.documents.kind import Kind
from apiserver.resources import Object

_SUFFIX = "bcdfghjklmnpqrstvwxz2456789"  # no vowels, no lookalikes: generated names spell nothing


@dataclass(slots=True)
class Operation:
    """A write as passed to admission, which may modify `new` in place."""

    verb: str  # create, update or delete
    namespace: str
    name: str
    new: Object | None
    old: Object | None
    subresource: str = ""
    user: str = ""
    groups: tuple[str, ...] = ()
    dry_run: bool = False
    warnings: list[str] = field(default_factory=list)
    uid: str = ""  # of the user
    extra: Mapping[str, Sequence[str]] = field(default_factory=dict)  # of the user
    options: Object = field(default_factory=dict)  # CreateOptions and the like, as the writer gave them


class Result(NamedTuple):
    """An object after a write, and its resource version, which is 0 if it was not stored."""

    document: Object
    version: int


Admission = Callable[[Kind, Operation], None]
"""An admission rule that needs other objects or the user. Raises StatusError to deny."""


class Reviewer(Protocol):
    """Asynchronous admission by webhooks. Only client writes are reviewed."""

    def concerned(self, kind: Kind, operation: Operation) -> bool:
        """Whether any webhook applies to the operation."""

    async def mutate(self, kind: Kind, operation: Operation) -> bool:
        """Run mutating webhooks; return whether ``operation.new`` changed. Raises StatusError to deny."""

    async def validate(self, kind: Kind, operation: Operation) -> None:
        """Run validating webhooks. Raises StatusError to deny."""


Observer = Callable[[Kind, Object | None, Object | None], None]
"""Called after each published change, with the kind and the old and new object."""


def generate_name(prefix: str) -> str:
    """Return the prefix plus five random characters, at most 63 in total."""
    return prefix[:58] + "".join(random.choices(_SUFFIX, k=5))

"""Results and errors of flow commits."""

from __future__ import annotations

from dataclasses import dataclass

import msgspec


class ProgrammerError(Exception):
    """The desired state could not be installed yet; the changes stay pending."""


class FlowFailure(msgspec.Struct, frozen=True):
    """A flow or group that the switch rejected, with its owners and the reason. The rest was applied."""

    flow: str
    owners: tuple[str, ...]
    reason: str

    def __str__(self) -> str:
        return f"{' and '.join(self.owners) or 'no owner'}: the switch refuses{self.flow}: {self.reason}"


@dataclass(frozen=True, slots=True)
class CommitResult:
    """A commit's change counts and failures. ``deferred``: skipped before the first ``synchronize``."""

    added: int = 0
    modified: int = 0
    deleted: int = 0
    groups: int = 0
    meters: int = 0
    failures: tuple[FlowFailure, ...] = ()
    deferred: bool = False

    @property
    def total(self) -> int:
        return self.added + self.modified + self.deleted + self.groups + self.meters

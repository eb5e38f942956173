"""The annotations that say how a policy of any kind is enforced.

A staged policy is computed, counted and logged, and not enforced. An enforced policy applies to new
connections, and on request also ends the open connections that it denies.
"""

from __future__ import annotations

from typing import Final

import msgspec

from apis.kubernetes.meta import ObjectMeta

ANNOTATION: Final = "policy.antrea.io/enforcement"
AUDIT: Final = "audit"
ENFORCE: Final = "enforce"

OPEN_CONNECTIONS: Final = "policy.antrea.io/open-connections"
END: Final = "end"
KEEP: Final = "keep"

ANNOTATIONS: Final = (ANNOTATION, OPEN_CONNECTIONS)


class PolicyAnnotations(msgspec.Struct, gc=False, omit_defaults=True):
    enforcement: str | None = msgspec.field(default=None, name=ANNOTATION)
    open_connections: str | None = msgspec.field(default=None, name=OPEN_CONNECTIONS)


class PolicyMeta(ObjectMeta):
    annotations: PolicyAnnotations | None = None

    @property
    def staged(self) -> bool:
        return self.annotations is not None and self.annotations.enforcement == AUDIT

    @property
    def ends_connections(self) -> bool:
        """Whether the policy ends open connections when enforced. With an invalid value, it fails closed."""
        return self.annotations is not None and self.annotations.open_connections not in (None, KEEP)

    @property
    def misspellings(self) -> list[str]:
        """An error message for each annotation that has an invalid value."""
        return list(filter(None, (self.misspelling, self.open_connections_misspelling)))

    @property
    def open_connections_misspelling(self) -> str:
        """An error message for an invalid value of the open-connections annotation, or ""."""
        value = self.annotations.open_connections if self.annotations is not None else None
        if value is None or value in (END, KEEP):
            return ""
        return (
            f"the annotation {OPEN_CONNECTIONS} is {value[:40]!r}: "
            f"set it to {END!r} to end the open connections that the policy denies, or to {KEEP!r}"
        )

    @property
    def misspelling(self) -> str:
        """An error message for an invalid enforcement annotation, or "". Such a policy is enforced, to
        fail closed.
        """
        value = self.annotations.enforcement if self.annotations is not None else None
        if value is None or value in (AUDIT, ENFORCE):
            return ""
        return (
            f"the annotation {ANNOTATION} is {value[:40]!r}: "
            f"set it to {AUDIT!r} to stage the policy, or to {ENFORCE!r}"
        )

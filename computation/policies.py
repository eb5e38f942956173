"""Policies in the graph: which groups they use, their encoded body, and what is published of them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from apis.controlplane.records import PolicyRecord

if TYPE_CHECKING:
    from apis.kubernetes.enforcement import PolicyMeta
    from computation.groups import AddressGroup, AppliedToGroup, Reach
    from computation.namespaces import Namespace
    from computation.reading import Warn


class Policy:
    """One policy of a user. Replaced under its name by one with another uid, it is another policy.

    ``targets`` are the applied-to groups; ``addresses`` the distinct address groups of its rules. ``body`` is
    the encoded policy without metadata.
    """

    __slots__ = ("addresses", "body", "generation", "record", "removed", "source_at", "targets", "uid")

    barred_by = ""  # see apis.controlplane.records.PolicyRecord

    def __init__(self, uid: str) -> None:
        self.uid = uid
        self.generation = 0
        self.targets: tuple[AppliedToGroup, ...] = ()
        self.addresses: tuple[AddressGroup, ...] = ()
        self.body = b""
        self.source_at = 0
        self.record: PolicyRecord | None = None
        self.removed = False

    def set_version(self, meta: PolicyMeta, warn: Warn) -> None:
        """An annotation does not change an object's generation, and agents report what they have in force by
        that alone: so the generation of a staged policy is negative."""
        self.generation = meta.generation
        if meta.annotations is None:
            return
        if meta.staged:
            self.generation = -(meta.generation or 1)
        elif meta.misspelling:
            name = f"{meta.namespace}/{meta.name}".lstrip("/")
            warn(f"The policy {name} is enforced, because {meta.misspelling}")

    @property
    def staged(self) -> bool:
        return self.generation < 0

    @property
    def reach(self) -> Reach:
        """Where the policy is in force, and so where its address groups are needed."""
        raise NotImplementedError

    def moved(self) -> tuple[AddressGroup, ...]:
        """One of the targets has another span: the address groups for which that has not been noted yet."""
        raise NotImplementedError

    def new_record(self, span: frozenset[str]) -> PolicyRecord:
        return PolicyRecord(self.uid, self.generation, span, self.body, self.source_at)


class KubernetesPolicy(Policy):
    """A NetworkPolicy of Kubernetes: it has one applied-to group, and is in force where that is."""

    __slots__ = ("namespace",)

    namespace: Namespace  # set by who makes it

    @property
    def reach(self) -> Reach:
        return self.targets[0]

    def moved(self) -> tuple[AddressGroup, ...]:
        return self.addresses

"""Policies in the graph, with their groups, encoded bodies and published versions."""

from __future__ import annotations

from typing import TYPE_CHECKING

from apis.controlplane.records import PolicyRecord

if TYPE_CHECKING:
    from apis.kubernetes.enforcement import PolicyMeta
    from computation.groups import AddressGroup, AppliedToGroup, PolicySpan
    from computation.namespaces import Namespace
    from computation.reading import Warn


class Policy:
    """One policy. A replacement with the same name and another uid is a different policy.

    ``targets`` are its applied-to groups and ``addresses`` its distinct address groups. ``body`` is the
    encoded policy without metadata.
    """

    __slots__ = (
        "addresses",
        "body",
        "ends_connections",
        "generation",
        "record",
        "removed",
        "source_at",
        "targets",
        "uid",
    )

    barred_by = ""  # see apis.controlplane.records.PolicyRecord

    def __init__(self, uid: str) -> None:
        self.uid = uid
        self.generation = 0
        self.ends_connections = False
        self.targets: tuple[AppliedToGroup, ...] = ()
        self.addresses: tuple[AddressGroup, ...] = ()
        self.body = b""
        self.source_at = 0
        self.record: PolicyRecord | None = None
        self.removed = False

    def set_version(self, meta: PolicyMeta, warn: Warn) -> None:
        """Read the annotations and the generation, which is negated if the policy is staged (not enforced).

        Agents report status by generation, and changing the staging annotation does not increment it.
        """
        self.generation = meta.generation
        self.ends_connections = False
        if meta.annotations is None:
            return
        if meta.staged:
            self.generation = -(meta.generation or 1)
        else:
            self.ends_connections = meta.ends_connections
        name = f"{meta.namespace}/{meta.name}".lstrip("/")
        if problem := meta.misspelling:
            warn(f"The policy {name} is enforced, because {problem}")
        if problem := meta.open_connections_misspelling:
            warn(f"The policy {name} ends open connections when enforced, because {problem}")

    @property
    def staged(self) -> bool:
        return self.generation < 0

    @property
    def reach(self) -> PolicySpan:
        """The nodes that enforce the policy, and so need its address groups."""
        raise NotImplementedError

    def moved(self) -> tuple[AddressGroup, ...]:
        """Handle a change of the policy's nodes, and return the address groups to queue for update."""
        raise NotImplementedError

    def new_record(self, span: frozenset[str]) -> PolicyRecord:
        return PolicyRecord(self.uid, self.generation, span, self.body, self.source_at)


class KubernetesPolicy(Policy):
    """A Kubernetes NetworkPolicy. It is sent to the nodes of its only applied-to group."""

    __slots__ = ("namespace",)

    namespace: Namespace  # set by the graph

    @property
    def reach(self) -> PolicySpan:
        return self.targets[0]

    def moved(self) -> tuple[AddressGroup, ...]:
        return self.addresses

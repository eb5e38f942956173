"""The parsed form of tiered policies.

A policy is parsed once when it changes, and built from this form whenever a Tier, group or Namespace that it
depends on changes (see computation.native.building).
"""

from __future__ import annotations

from typing import Final, NamedTuple

from apis.labels import EVERYTHING, Selector
from computation.errors import MalformedObject
from computation.populations import Selected


class Named(NamedTuple):
    """A reference to a Group or ClusterGroup by its key (see computation.native.groups)."""

    key: str


class Block(NamedTuple):
    """An encoded IP block."""

    encoded: bytes


class NamespacesPeer(NamedTuple):
    """A ``namespaces`` peer. It selects in the target's own Namespace or, with ``labels``, in all Namespaces
    that have the same values for those labels.
    """

    labels: tuple[str, ...]
    pods: Selector | None
    entities: Selector | None
    stretched: bool = False  # it also selects Pods of other clusters


Target = Selected | Named
Other = Selected | Named | Block
ALL_PODS: Final = Selected(namespaces=EVERYTHING)


class Rule(NamedTuple):
    """One parsed rule. ``targets`` is empty if appliedTo is set for the whole policy.

    Its peers are ``others``, ``names`` (encoded fqdns and toServices) and ``near`` (``namespaces`` peers).
    ``only_near`` means that it has only the last kind. ``stretched`` repeats those of ``others`` that also
    select Pods of other clusters.
    """

    direction: str
    priority: int
    targets: tuple[Target, ...]
    others: tuple[Other, ...]
    names: bytes
    near: tuple[NamespacesPeer, ...]
    only_near: bool
    services: tuple[bytes, ...]
    action: str
    logging: bool
    name: str
    layer7: tuple[bytes, ...]
    log_label: str
    stretched: tuple[Selected, ...] = ()


class Draft(NamedTuple):
    """A parsed policy. ``tier`` is a Tier's name, or the priority of a tier that has no Tier object."""

    tier: str | int
    priority: float
    targets: tuple[Target, ...]
    rules: tuple[Rule, ...]
    fault: MalformedObject | None = None  # the first invalid field; see computation.native.faults

    @property
    def has_near(self) -> bool:
        return any(rule.near for rule in self.rules)

    @property
    def groups(self) -> frozenset[str]:
        """The keys of all groups that the policy refers to."""
        targets = (self.targets, *[rule.targets for rule in self.rules])
        named = (*targets, *[rule.others for rule in self.rules])
        return frozenset(each.key for some in named for each in some if isinstance(each, Named))

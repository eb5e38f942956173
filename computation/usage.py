"""Which policy uses which groups. Groups exist as long as some policy uses them."""

from __future__ import annotations

from collections.abc import Collection

from computation.flushing import Pending
from computation.groups import AddressGroup, AppliedToGroup
from computation.policies import Policy
from computation.scopes import Selection

FEW = 8  # below this many targets, a tuple lookup is as fast as a set lookup


def addresses_of(selection: Selection) -> AddressGroup:
    """Return the address group for a selector, creating it if needed. A policy must then use it."""
    if selection.addresses is None:
        selection.addresses = AddressGroup(selection, selection.name)
    return selection.addresses


def applied_to_of(selection: Selection) -> AppliedToGroup:
    if selection.applied_to is None:
        selection.applied_to = AppliedToGroup(selection, selection.name)
    return selection.applied_to


def assign(
    pending: Pending,
    policy: Policy,
    targets: tuple[AppliedToGroup, ...],
    addresses: tuple[AddressGroup, ...],
) -> bool:
    """Set the groups that a policy uses, mark those whose use changes, and return whether any did."""
    old_targets, old_addresses = policy.targets, policy.addresses
    if targets == old_targets and addresses == old_addresses:
        return False
    for target in targets:
        target.policies[policy] = None
        if target.record is None:
            pending.applied_to[target] = None
    before = policy.reach if old_addresses else None
    policy.targets, policy.addresses = targets, addresses
    if addresses:
        reach = policy.reach
        for group in addresses:
            pending.addresses[group] = None
            group.use(reach)
    if before is not None:
        for group in old_addresses:
            pending.addresses[group] = None
            group.release(before)
    kept: Collection[AppliedToGroup] = targets if len(targets) < FEW else frozenset(targets)
    for target in old_targets:
        if target not in kept:
            del target.policies[policy]
            if target.unused:
                pending.applied_to[target] = None
    return True


def remove(pending: Pending, policy: Policy) -> None:
    """Record a policy's deletion and release its groups."""
    assign(pending, policy, (), ())
    policy.removed = True
    pending.policies[policy] = None
    pending.ended[policy.uid] = policy


def resume(pending: Pending, policy: Policy) -> None:
    """If a policy is deleted and added again in one batch, cancel the deletion so that watchers see none."""
    ended = pending.ended.pop(policy.uid, None)
    if ended is not None:
        policy.record, ended.record = ended.record, None

"""Which policy uses which groups. Groups exist as long as some policy uses them."""

from __future__ import annotations

from collections.abc import Collection

from computation.flushing import Pending
from computation.groups import AddressGroup, AppliedToGroup
from computation.policies import Policy
from computation.scopes import Selection

FEW = 8  # targets among which one is looked for as fast as in a set


def addresses_of(selection: Selection) -> AddressGroup:
    """The address group of a selection, made if need be: a policy has to use it then."""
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
    """Let the policy use these groups and no others, and note all groups whose use changes.

    Returns whether there were any.
    """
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
    """The policy is gone."""
    assign(pending, policy, (), ())
    policy.removed = True
    pending.policies[policy] = None
    pending.ended[policy.uid] = policy


def resume(pending: Pending, policy: Policy) -> None:
    """A new policy: gone and back in one batch, for the readers it never went."""
    ended = pending.ended.pop(policy.uid, None)
    if ended is not None:
        policy.record, ended.record = ended.record, None

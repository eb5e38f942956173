"""Find the addresses of peers that may have a new owner, whose open connections must be checked again.

An address counts if it joins or leaves an AddressGroup, and the batch's checkpoint says that a Pod has taken
or released it. So a change of labels does not count. After a snapshot, or without such a checkpoint, the
cause is unknown and every address that joins or leaves counts.

A group that appears or disappears is a change of policies. Its addresses count only if their owner differs.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from agent.core.policies.groups import Group, address, split
from agent.core.policies.objects import Kind
from agent.core.policies.stream import Item, Patched, Put, Snapshot
from agent.net.model import IPAddress
from apis.controlplane.holds import Checkpoint
from runtime.pace import paced


async def reassigned(items: Iterable[Item], groups: Mapping[str, Group]) -> set[IPAddress]:
    """Return the addresses that these events reassign. ``groups`` are the AddressGroups before the events."""
    found: set[IPAddress] = set()
    members: list[bytes] = []  # that join or leave a group in the current batch
    async for item in paced(items):
        if isinstance(item, Snapshot):
            if Kind.ADDRESS_GROUP in item.kinds:
                found |= await _differences(groups, item)
        elif isinstance(item, Checkpoint):
            if members and item.reassigned != ():
                changed = await _addresses(members)
                if item.reassigned is not None:
                    changed &= {address(each) async for each in paced(item.reassigned)}
                found |= changed
            members = []
        elif isinstance(item, Patched) and item.kind is Kind.ADDRESS_GROUP:
            members += item.patch.added + item.patch.removed
        elif isinstance(item, Put) and (group := _address_group(item)) and group.name in groups:
            members += await _changed_members(groups[group.name], group)
    return found | await _addresses(members)


async def _differences(before: Mapping[str, Group], snapshot: Snapshot) -> set[IPAddress]:
    after = {
        group.name: group async for put in paced(snapshot.puts.values()) if (group := _address_group(put))
    }
    changed: list[bytes] = []
    async for name in paced(before.keys() & after.keys()):
        changed += await _changed_members(before[name], after[name])
    found = await _addresses(changed)
    deleted, added = before.keys() - after.keys(), after.keys() - before.keys()
    if deleted and added:
        old = {key async for key in paced(key for name in deleted for key in before[name].members)}
        new = {key async for key in paced(key for name in added for key in after[name].members)}
        left = await _addresses([key async for key in paced(old) if key not in new])
        found |= left & await _addresses([key async for key in paced(new) if key not in old])
    return found


def _address_group(put: Put) -> Group | None:
    return put.value if put.kind is Kind.ADDRESS_GROUP and isinstance(put.value, Group) else None


async def _changed_members(old: Group, new: Group) -> list[bytes]:
    """Return the identities of the members that only one of the two has."""
    if old.members.keys() == new.members.keys():
        return []
    left = [key async for key in paced(old.members) if key not in new.members]
    return left + [key async for key in paced(new.members) if key not in old.members]


async def _addresses(members: Iterable[bytes]) -> set[IPAddress]:
    return {ip async for member in paced(members) for ip in split(member)[1]}

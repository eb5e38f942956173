"""Query the members of a Group or ClusterGroup, and the groups of a member.

Queries scan all endpoints, yielding periodically, so they work for groups that no policy uses. Pending
changes must have been flushed.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator
from typing import NamedTuple

from apis.controlplane.v1beta2_pb2 import IPBlock
from computation.native.groups import Definition, NamedGroups
from computation.pods import Endpoint
from computation.populations import Populations
from computation.querying import in_block
from computation.steps import Work


class Members(NamedTuple):
    """A group's members as (name, namespace, encoded member), sorted, and its IP blocks."""

    members: list[tuple[str, str, bytes]]
    blocks: list[IPBlock]


class Association(NamedTuple):
    """A group that contains the queried member."""

    key: str
    uid: str


class GroupQueries:
    def __init__(self, populations: Populations, groups: NamedGroups) -> None:
        self._populations = populations
        self._groups = groups

    def nested(self, key: str) -> bool:
        return self._groups.find(key) is not None and self._groups.nested(key)

    def computed(self, key: str) -> Iterator[tuple[str, bool | None]]:
        """Yield (key, whether all child groups exist) for an existing group and for each of its parents.

        The second value is None for a group that is nested too deeply.
        """
        for each in (key, *self._groups.parents(key)):
            if self._groups.find(each) is not None:
                yield each, self._groups.computed(each)

    def members(self, key: str) -> Generator[None, None, Members | None]:
        """Return the group's members, or None if there is no such group."""
        if self._groups.find(key) is None:
            return None
        found: dict[tuple[str, str], bytes] = {}
        for selected in self._groups.selected(key):
            for present in self._populations.present(selected):
                if present is None:
                    yield
                    continue
                name, endpoint = present
                if endpoint.address is not None:
                    found[(name, endpoint.label_set.namespace.name)] = endpoint.address
        members = sorted(
            [(name.rpartition("/")[2], place, member) for (name, place), member in found.items()]
        )
        return Members(members, [IPBlock.FromString(block) for block in self._groups.blocks(key)])

    def of(self, namespace: str, name: str) -> Generator[None, None, list[Association]]:
        """Return the groups of the named Pod or, if there is no such Pod, of the ExternalEntity."""
        endpoint = self._populations.pod_or_entity(namespace, name)
        return (yield from self._having(() if endpoint is None else (endpoint,)))

    def of_address(self, address: bytes) -> Generator[None, None, list[Association]]:
        """Return the groups that contain an address (16 bytes), through a member or an IP block."""
        owners = yield from self._populations.with_address(address)
        return (yield from self._having(owners, address))

    def _having(
        self, endpoints: Iterable[Endpoint], address: bytes | None = None
    ) -> Generator[None, None, list[Association]]:
        """Return the groups that contain any of the endpoints or the address, and their parents."""
        endpoints = [endpoint for endpoint in endpoints if endpoint.address is not None]
        found: dict[str, Definition] = {}
        work = Work()
        for key, definition in self._groups.all():
            if work.done():
                yield
            if self._selects(definition, endpoints) or (
                address is not None
                and any(in_block(IPBlock.FromString(block), address) for block in definition.blocks)
            ):
                for each in (key, *self._groups.parents(key)):
                    parent = self._groups.find(each)
                    if parent is not None:
                        found[each] = parent
        return [Association(key, found[key].uid) for key in sorted(found)]

    def _selects(self, definition: Definition, endpoints: list[Endpoint]) -> bool:
        selected = self._groups.own(definition)
        return selected is not None and any(self._populations.selects(selected, each) for each in endpoints)


def in_slices(members: Members, limit: int, page: int) -> Iterator[bytes]:
    """Yield one page of members (the first is 1), or all members if ``limit`` or ``page`` is 0."""
    shown = members.members[(page - 1) * limit : page * limit] if limit and page else members.members
    return (member for _, _, member in shown)

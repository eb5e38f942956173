"""Turn the sources that Pods request into source filters for the Node's sockets.

The kernel merges the filters of all sockets into the state that it reports (RFC 3376, section 3.2).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from agent.features.multicast import igmp
from agent.features.multicast.members import Membership

SOCKET_SOURCES = 10  # the default of net.ipv4.igmp_max_msf


class Filter(NamedTuple):
    """Accepts only the ``included`` sources or, if there are none, all but the ``excluded`` ones."""

    included: tuple[int, ...] = ()
    excluded: tuple[int, ...] = ()


ANY_SOURCE = Filter()


def socket_filters(group: int, memberships: Iterable[Membership]) -> set[Filter]:
    including: set[Filter] = set()
    excluding: set[Filter] = set()
    for membership in memberships:
        if membership.sources is None:
            excluding.add(Filter(excluded=tuple(sorted(membership.excluded)[:SOCKET_SOURCES])))
        else:
            sources = tuple(sorted(membership.sources))
            starts = range(0, len(sources), SOCKET_SOURCES)
            including.update(Filter(sources[start : start + SOCKET_SOURCES]) for start in starts)
    if including and igmp.is_source_specific(group):
        return including  # otherwise one Pod's join for any source would end the other Pods' streams
    return including | excluding

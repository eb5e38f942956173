"""Find and remove iptables chains by name, in all tables, both back ends and both IP families."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from agent.host.firewall import nftables
from agent.host.firewall.iptables import BACKENDS, Backend

TABLES = ("raw", "mangle", "nat", "filter", "security")


def find_chains(matches: Callable[[str, str], bool]) -> Iterator[tuple[Backend, str, set[str]]]:
    """Yield the back end, the table and its user-defined chains for which ``matches(table, chain)`` is true.

    Only legacy tables cost a process. Raises OSError.
    """
    for backend in BACKENDS:
        listed = [] if backend.legacy else nftables.regular_chains(nftables.family_of(backend.version))
        for table in filter(backend.has_table, TABLES):
            if backend.legacy:
                names = [chain for chain, policy in backend.read(table).policies.items() if policy == "-"]
            else:
                names = [chain for owner, chain in listed if owner == table]
            if found := {chain for chain in names if matches(table, chain)}:
                yield backend, table, found


def remove_chains(matches: Callable[[str, str], bool]) -> None:
    """Remove the chains for which ``matches(table, chain)`` is true, and all jumps to them.

    Built-in chains stay. Each table changes in one transaction. Raises OSError.
    """
    for backend, table, chains in find_chains(matches):
        backend.remove(chains, table)

"""Persist the live members, so that membership survives all agents restarting at once.

The file is in the agent's run directory, with a header and then one name per line. A file without a header
has format version 1. An unreadable file, or one of another version, counts as empty.
"""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from agent.datapath.pipeline.cookies import write_atomically
from agent.features.egress.memberlist.exchange import MOST_MEMBERS
from runtime import log

logger = log.get(__name__)

_LONGEST = 253  # letters of a node's name
# Padded beyond the length of a name, so that 0.1.0 skips it after a rollback.
_HEADER = "# format version 1".ljust(_LONGEST + 1)


class KnownMembers:
    def __init__(self, path: Path | None) -> None:
        """Store the members in the file at ``path``. If it is None, nothing is persisted."""
        self._path = path

    def load(self) -> frozenset[str]:
        if self._path is None:
            return frozenset()
        try:
            with self._path.open(encoding="ascii") as file:
                names = file.read(len(_HEADER) + MOST_MEMBERS * (_LONGEST + 1)).splitlines()
            if names and names[0].startswith("#") and (header := names.pop(0).strip()) != _HEADER.strip():
                raise ValueError(f"this agent does not know {header[:40]!r}")
        except FileNotFoundError:
            return frozenset()
        except (OSError, ValueError) as error:
            logger.warning("Failed to read the saved gossip members from %s: %s", self._path, error)
            return frozenset()
        return frozenset(name for name in names[:MOST_MEMBERS] if 0 < len(name) <= _LONGEST)

    def save(self, names: Collection[str]) -> None:
        if self._path is None or not names:
            return  # the set is emptied at shutdown; keep the last one
        try:
            write_atomically(self._path, "\n".join([_HEADER, *sorted(names)]).encode("ascii", "replace"))
        except OSError as error:
            logger.warning(
                "%s cannot be written: %s. If all agents restart at once, Egress IPs may move",
                self._path,
                error,
            )

"""Store memberships, so that a restarted agent declares the flows that are already installed."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import msgspec

from agent.datapath.pipeline.cookies import write_atomically
from runtime import log

logger = log.get(__name__)

FILE = "memberships.json"

_Address = Annotated[int, msgspec.Meta(ge=0, le=0xFFFFFFFF)]
_Group = Annotated[int, msgspec.Meta(ge=0xE0000000, le=0xEFFFFFFF)]


class State(msgspec.Struct):
    pods: dict[str, dict[_Group, int]]  # container ID → group → report type
    peers: dict[_Address, list[_Address]]  # tunnel endpoint → groups
    # Container ID → group → the sources and excluded sources, unless the membership is for any source.
    filters: dict[str, dict[_Group, tuple[frozenset[_Address] | None, frozenset[_Address]]]] = {}


def load(path: Path) -> State | None:
    """Return the stored state, or None if there is no usable one. Blocks."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=State)
    except FileNotFoundError:
        return None
    except (OSError, ValueError, RecursionError, msgspec.MsgspecError) as error:
        logger.warning("Failed to read %s, relearning multicast memberships: %s", path, error)
        return None


def save(path: Path, state: State) -> None:
    """Store the state. Blocks. Raises OSError after deleting the outdated file."""
    try:
        write_atomically(path, msgspec.json.encode(state))
    except OSError:
        path.unlink(missing_ok=True)
        raise

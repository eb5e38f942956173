"""Flow cookies: the round number in the top 16 bits, the feature category in the next 8 (Antrea v2.7).

Upstream starts a new round, and reinstalls every flow, at each start. Here the round is persisted and changes
only when tables are renumbered, because only that changes the meaning of old flows.
"""

from __future__ import annotations

import contextlib
import enum
import json
import logging
import os
import secrets
from pathlib import Path

from runtime.files import replace_file

log = logging.getLogger(__name__)


class Category(enum.IntEnum):
    """The feature that a flow belongs to."""

    DEFAULT = 0
    POD_CONNECTIVITY = 1
    NETWORK_POLICY = 2
    SERVICE = 3
    EGRESS = 4
    MULTICAST = 5
    MULTICLUSTER = 6
    TRACEFLOW = 7
    EXTERNAL_NODE_CONNECTIVITY = 8
    FLOW_EXPORT = 32  # not in upstream
    NODE_PROBES = 33  # not in upstream


ROUND_SHIFT = 48
ROUND_FILE = "flow-round.json"


def cookie(round_number: int, category: Category, object_id: int = 0) -> int:
    return (round_number & 0xFFFF) << ROUND_SHIFT | category << 40 | object_id & 0xFFFFFFFF


def category_of(value: int) -> int:
    return value >> 40 & 0xFF


def load_round(path: Path, fingerprint: str, last: int | None = None) -> int:
    """Return the round number for this table layout, persisted in ``path``.

    If the file is missing or unreadable, start the round after ``last``, the backup copy of the number. With
    an unreadable file and no backup, pick a random round to avoid reusing the previous one. If the file
    cannot be written, the next start begins another round and reinstalls every flow.
    """
    elsewhere, last = last, 0
    try:
        kept = json.loads(path.read_text())
        last = int(kept["round"])
        if kept["layout"] == fingerprint:
            return last
        log.info("the tables have changed since round %d: flows get new cookies", last)
    except FileNotFoundError:
        last = elsewhere or 0
    except (OSError, ValueError, KeyError, TypeError, OverflowError, RecursionError) as error:
        last = elsewhere or secrets.randbelow(0xFFFF)
        log.warning("cannot read the round number in %s (%s): beginning a new round", path, error)
    number = last % 0xFFFF + 1
    try:
        write_atomically(path, json.dumps({"round": number, "layout": fingerprint}).encode())
    except OSError as error:
        log.error("cannot write the round number to %s (%s): a restart will send flows again", path, error)
    return number


def invalidate_round(path: Path) -> None:
    """Make the next ``load_round`` start a new round, because the existing flows cannot be interpreted."""
    try:
        kept = json.loads(path.read_text())
        write_atomically(path, json.dumps({"round": int(kept["round"]), "layout": ""}).encode())
    except FileNotFoundError:
        return
    except (OSError, ValueError, KeyError, TypeError, OverflowError, RecursionError):
        with contextlib.suppress(OSError):
            os.truncate(path, 0)  # possible on a full disk too


def write_atomically(path: Path, data: bytes) -> None:
    """Replace a file atomically: a crash leaves the old content."""
    path.parent.mkdir(parents=True, exist_ok=True)
    replace_file(path, data, None)

"""Report a clear error for commands of upstream's antctl that this version does not implement.

Each is recognized only where upstream offers it: in an agent, in a controller or remotely. Elsewhere it is an
unknown command.
"""

from __future__ import annotations

from collections.abc import Sequence

from runtime.version import FULL

# group, name, aliases, modes (letters of antctl.mode.Mode)
_LATER: tuple[tuple[str, str, tuple[str, ...], str], ...] = (
    ("", "set", (), "F"),
)  # fmt: skip


def sentence(words: Sequence[str], letter: str) -> str:
    """Return the message for an unimplemented command in this mode, or "" for any other command."""
    for group, name, aliases, modes in _LATER:
        path = (group, name) if group else (name,)
        if letter not in modes or len(words) < len(path) or words[: len(path) - 1] != list(path[:-1]):
            continue
        if words[len(path) - 1] in (name, *aliases):
            return f'"antctl {" ".join(path)}" is not in this version of antrea-py ({FULL}) yet'
    return ""


def names(group: str, letter: str) -> list[str]:
    """Return a group's unimplemented commands in this mode. An empty group means the top level."""
    return [name for inside, name, _, modes in _LATER if inside == group and letter in modes]

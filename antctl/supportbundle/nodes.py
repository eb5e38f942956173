"""Select the Nodes whose agents' bundles are collected."""

from __future__ import annotations

import fnmatch
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from antctl.api.lookup import AGENT_INFOS, fetch
from antctl.api.session import Session
from antctl.errors import CommandError
from runtime import userfiles
from runtime.userfiles import UserFileError

_AROUND = " \t\u00a0\"',;"  # what spreadsheets put around the cells of a table
_NAME = re.compile(r"[A-Za-z0-9.*?\[\]^!_-]*")


@dataclass(frozen=True, slots=True)
class Choice:
    """Selects Nodes by name, glob pattern (``node-*``) and labels. An empty choice selects all."""

    names: Sequence[str] = ()
    selector: str = ""

    def wants(self, node: str) -> bool:
        # [^a] is Go's and the shell's way to write Python's [!a].
        return not self.names or any(
            fnmatch.fnmatchcase(node, name.replace("[^", "[!")) for name in self.names
        )

    def mistaken(self, nodes: Iterable[str]) -> list[str]:
        """Return the requested names, other than patterns, that match no Node."""
        if self.selector:  # it may have the name, and other labels
            return []
        return sorted(name for name in set(self.names) - set(nodes) if not set(name) & set("*?["))


def named_in(path: str) -> list[str]:
    """Read Node names from a file with one on each line. Raises CommandError.

    Accepts the output of editors, spreadsheets and `kubectl get nodes -o name`.
    """
    try:
        lines = userfiles.read(path).splitlines()
    except UserFileError as error:
        cause = error.__cause__
        reason = (cause.strerror or "").lower() if isinstance(cause, OSError) else str(error)
        raise CommandError(f"error when opening node-list-file: open {path}: {reason}") from error
    names = []
    for number, line in enumerate(lines, 1):
        name = line.strip(_AROUND).removeprefix("node/")
        if not _NAME.fullmatch(name):
            raise CommandError(
                f"error when reading node-list-file: line {number} of {path} is {line.strip()!r}: "
                "write the name of one Node, or a pattern such as node-*, and nothing else"
            )
        if name:
            names.append(name)
    if not names:
        raise CommandError(f"error when reading node-list-file: {path} names no Node: write one a line")
    return names


@dataclass(frozen=True, slots=True)
class Agent:
    """A Node and its AntreaAgentInfo. Either is empty if it does not exist."""

    name: str
    node: dict[str, Any]
    info: dict[str, Any]


def chosen(session: Session, choice: Choice) -> list[Agent]:
    """Return the agents of the selected Nodes, sorted by name. Raises CommandError if there are none."""
    query = {"labelSelector": choice.selector} if choice.selector else {}
    nodes = _by_name(fetch(session, "/api/v1/nodes", "error when listing Nodes", query))
    infos = _by_name(fetch(session, AGENT_INFOS, "error when listing AntreaAgentInfos"))
    found = [
        Agent(name, node, infos.get(name, {}))
        for name, node in sorted(nodes.items())
        if choice.wants(name) and (name in infos or name in choice.names)
    ]
    if not found:
        raise CommandError("no matched Nodes found to collect agent bundles")
    return found + [Agent(name, {}, {}) for name in choice.mistaken(nodes)]


def _by_name(answer: dict[str, Any]) -> dict[str, dict[str, Any]]:
    return {item["metadata"]["name"]: item for item in answer.get("items") or ()}

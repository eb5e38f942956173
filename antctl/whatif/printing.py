"""Format the connections that would open or close, as a table or as structured data."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

import msgspec

from antctl.output.terminal import wrapped
from antctl.output.text import visible
from computation.reachability.comparing import CLOSES, MAY_CLOSE, MAY_OPEN, OPENS, Difference, Key
from computation.whatif.report import OUTSIDE, Change
from computation.whatif.report import reason as reason

SHOWN: Final = 3  # pods that are named in a line
WORDS: Final = {OPENS: "opens", CLOSES: "closes", MAY_OPEN: "may open", MAY_CLOSE: "may close"}


def document(differences: Iterable[tuple[Difference, str]], pods: int, notes: list[str]) -> dict[str, Any]:
    return changes_document([Change.of(*each) for each in differences], pods, notes)


def table(differences: Iterable[tuple[Difference, str]], pods: int) -> str:
    return changes_table([Change.of(*each) for each in differences], pods)


def changes_document(changes: list[Change], pods: int, notes: list[str]) -> dict[str, Any]:
    return {"changes": msgspec.to_builtins(changes), "pods": pods, **({"notes": notes} if notes else {})}


def changes_table(changes: list[Change], pods: int) -> str:
    if not changes:
        return f"nothing opens or closes between the {pods} Pods\n"
    lines, counts = [], dict.fromkeys(WORDS, 0)
    for each in changes:
        counts[each.change] += each.connections
        family = " over IPv6 alone" if each.ip_families == ["IPv6"] else ""
        lines += [f"{WORDS[each.change]}: {peers(each)}, {_port(each)}{family}", f"    {each.reason}"]
    found = ", ".join(f"{count} {_verb(change, count)}" for change, count in counts.items() if count)
    scope = "of" if any(each.port_ranges for each in changes) else "between"
    return (
        visible("\n".join([*map(wrapped, lines), "", f"connections {scope} the {pods} Pods: {found}"])) + "\n"
    )


def _verb(change: str, count: int) -> str:
    return WORDS[change] if count == 1 else WORDS[change].removesuffix("s")


def peers(change: Change) -> str:
    return f"{_some(change.sources)} → {_some(change.destinations)}"


def some_pods(pods: tuple[Key, ...]) -> str:
    return _some(["/".join(key) for key in pods])


def _some(names: list[str]) -> str:
    named = "outside the Namespace" if names == [OUTSIDE] else ", ".join(names[:SHOWN])
    return f"{named} and {len(names) - SHOWN} more" if len(names) > SHOWN else named


def _port(change: Change) -> str:
    if change.port is None:
        return change.port_ranges or "any port (none is declared)"
    return f"{change.protocol} port {change.port}"

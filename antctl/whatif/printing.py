"""Format the connections that would open or close, as a table or as structured data."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

import msgspec

from antctl.output.terminal import wrapped
from antctl.output.text import inline
from computation.reachability.comparing import CLOSES, MAY_CLOSE, MAY_OPEN, OPENS, Difference, Key
from computation.reachability.describing import ANY_TRAFFIC, short_traffic_text
from computation.reachability.members import in_words
from computation.whatif.changes import OUTSIDE, UNDECLARED_PORTS, Change, Usage
from runtime.text import abbreviate

SHOWN: Final = 3  # pods that are named in a line
WORDS: Final = {OPENS: "opens", CLOSES: "closes", MAY_OPEN: "may open", MAY_CLOSE: "may close"}


def document(differences: Iterable[tuple[Difference, str]], pods: int, notes: list[str]) -> dict[str, Any]:
    return changes_document([Change.of(*each) for each in differences], pods, notes)


def table(differences: Iterable[tuple[Difference, str]], pods: int) -> str:
    return changes_table([Change.of(*each) for each in differences], pods)


def changes_document(changes: list[Change], pods: int, notes: list[str]) -> dict[str, Any]:
    return {"changes": msgspec.to_builtins(changes), "pods": pods, **({"notes": notes} if notes else {})}


def changes_table(changes: list[Change], pods: int, hint: bool = True) -> str:
    if not changes:
        return f"nothing opens or closes between the {pods} Pods\n"
    counts = dict.fromkeys(WORDS, 0)
    by_reason: dict[str, list[str]] = {}
    between_pods = any(
        not each.scope for each in changes
    )  # if so, the other entries mostly repeat their pairs
    dual_stack = any("IPv6" in each.ip_families for each in changes)
    for each in changes:
        if not (each.scope and between_pods):
            counts[each.change] += each.connections
        family = f" over {each.ip_families[0]} alone" if dual_stack and len(each.ip_families) == 1 else ""
        condition = each.condition and f", if {each.condition}"
        line = f"{WORDS[each.change]}: {peers(each)}, {ports(each)}{family}{condition}"
        by_reason.setdefault(each.reason, []).append(line)
        if each.in_use:
            by_reason[each.reason].append(f"  ! {usage(each.in_use)}")
    lines = [wrapped(inline(line)) for reason, some in by_reason.items() for line in (*some, f"    {reason}")]
    lines.append("")
    if hint and any(len(names) > SHOWN for each in changes for names in (each.sources, each.destinations)):
        lines.append("-o yaml lists every source and destination")
    found = ", ".join(f"{count} {_verb(change, count)}" for change, count in counts.items() if count)
    scope = "of" if any([OUTSIDE] in (each.sources, each.destinations) for each in changes) else "between"
    lines.append(f"connections {scope} the {pods} Pods: {found}" if between_pods else f"connections: {found}")
    return "\n".join(lines) + "\n"


def _verb(change: str, count: int) -> str:
    return WORDS[change] if count == 1 else WORDS[change].removesuffix("s")


def peers(change: Change) -> str:
    return f"{_some(change.sources)} → {_some(change.destinations)}"


def usage(found: Usage) -> str:
    count = f"{found.connections:,} connection{'s' * (found.connections != 1)}"
    verdict = "in use" if found.certain else "may be in use"
    return f"{verdict}: {count}, such as {found.example}; last seen {found.last_seen}"


def some_pods(pods: tuple[Key, ...]) -> str:
    return _some(["/".join(key) for key in pods])


def _some(names: list[str]) -> str:
    """List some names, and count the others. Stand-ins come last, because their descriptions are long."""
    described = {name: "outside the Namespace" if name == OUTSIDE else in_words(name) for name in names}
    return abbreviate([described[name] for name in sorted(names, key=lambda each: "{" in each)], SHOWN)


def ports(change: Change) -> str:
    single = change.port is not None and not change.port_ranges
    text = f"{change.protocol} port {change.port}" if single else short_traffic_text(change.traffic)
    if change.scope != UNDECLARED_PORTS:
        return text
    return text.replace("any", "any undeclared") if text.startswith(ANY_TRAFFIC) else f"{text} (undeclared)"

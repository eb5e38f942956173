"""What would open and close, for people and for programs."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from antctl.output.terminal import wrapped
from antctl.output.text import visible
from computation.reachability import words
from computation.reachability.comparing import CLOSES, MAY_CLOSE, MAY_OPEN, OPENS, Difference, Key, State
from computation.reachability.ends import Traffic

SHOWN: Final = 3  # pods that are named in a line
WORDS: Final = {OPENS: "opens", CLOSES: "closes", MAY_OPEN: "may open", MAY_CLOSE: "may close"}


def reason(difference: Difference, before: State, after: State) -> str:
    """Why connections are stopped: after the change, or where they open before it."""
    closes = difference.change in (CLOSES, MAY_CLOSE)
    outward, inward = (after if closes else before).explain(difference)
    source, destination = ("/".join(key) for key in difference.example)
    said = words.reason(inward, destination) if outward.allowed else words.reason(outward, source)
    return said if closes else f"until now {said}"


def document(differences: Iterable[tuple[Difference, str]], pods: int, notes: list[str]) -> dict[str, Any]:
    changes = [
        {
            "change": each.change,
            "sources": ["/".join(key) for key in each.sources],
            "destinations": ["/".join(key) for key in each.destinations],
            **({"protocol": each.traffic.protocol} if each.traffic.protocol else {}),
            **({"port": each.traffic.port} if each.traffic.port else {}),
            "ipFamilies": [f"IPv{version}" for version in each.versions],
            "connections": each.connections,
            "reason": why,
        }
        for each, why in differences
    ]
    return {"changes": changes, "pods": pods, **({"notes": notes} if notes else {})}


def table(differences: Iterable[tuple[Difference, str]], pods: int) -> str:
    lines, counts = [], dict.fromkeys(WORDS, 0)
    for each, why in differences:
        counts[each.change] += each.connections
        family = " over IPv6 alone" if each.versions == (6,) else ""
        ends = f"{some_pods(each.sources)} → {some_pods(each.destinations)}"
        lines += [f"{WORDS[each.change]}: {ends}, {_port(each.traffic)}{family}", f"    {why}"]
    if not lines:
        return f"nothing opens or closes between the {pods} Pods\n"
    found = ", ".join(f"{count} {_verb(change, count)}" for change, count in counts.items() if count)
    return (
        visible("\n".join([*map(wrapped, lines), "", f"connections between the {pods} Pods: {found}"])) + "\n"
    )


def _verb(change: str, count: int) -> str:
    return WORDS[change] if count == 1 else WORDS[change].removesuffix("s")


def some_pods(pods: tuple[Key, ...]) -> str:
    named = ", ".join("/".join(key) for key in pods[:SHOWN])
    return f"{named} and {len(pods) - SHOWN} more" if len(pods) > SHOWN else named


def _port(traffic: Traffic) -> str:
    if traffic.port is None:
        return "any port (none is declared)"
    return f"{traffic.protocol} port {traffic.port}"

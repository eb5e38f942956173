"""Draw reachability results as a matrix or as a graph."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any, NamedTuple

from antctl.ui.reachability.grid import Grid, port_words
from antctl.ui.widgets.display import Node, tag
from computation.reachability.matrix import Cell

Target = Callable[[str, str, Cell], str]  # where a click on source, destination and their cell leads


class Look(NamedTuple):
    tone: str
    sign: str
    word: str


OPEN, PARTLY = Look("good", "✓", "open"), Look("warn", "◐", "partly open")
BLOCKED, NO_PAIR = Look("bad", "✕", "blocked"), Look("off", "·", "no pair of Pods")
LONGEST = 32  # characters of a name


def look(cell: Cell) -> Look:
    if cell.passes:
        return PARTLY if cell.stops else OPEN
    return BLOCKED if cell.stops else NO_PAIR


def legend() -> Node:
    looks = (OPEN, PARTLY, BLOCKED, NO_PAIR)
    return tag(
        "div.some.legend",
        [tag("span", tag(f"span.cell.{each.tone}", each.sign), each.word) for each in looks],
    )


def matrix(grid: Grid, target: Target, chosen: tuple[str, str]) -> Node:
    """Render the grid as a matrix. It is one tab stop, and the arrow keys move inside it."""
    stops = iter([0])

    def drawn(source: str, destination: str, cell: Cell) -> Node:
        seen = look(cell)
        if seen is NO_PAIR:
            return tag("span.cell.off", seen.sign)
        said = f"{source} to {destination}: {seen.word}"
        ports = ", ".join(port_words(cell.passes)[:8])
        return tag(
            f"a.cell.{seen.tone}",
            seen.sign,
            href=target(source, destination, cell),
            title=f"{said} ({ports})" if ports else said,
            aria_label=said,
            aria_current="true" if (source, destination) == chosen else None,
            tabindex=next(stops, -1),
        )

    names = [each.name for each in grid.destinations]
    head = tag("tr", tag("th.muted", "from ↓  to →"), [_heading(name, "col") for name in names])
    rows = [
        tag(
            "tr",
            _heading(source.name, "row"),
            [tag("td", drawn(source.name, *each)) for each in zip(names, cells, strict=True)],
        )
        for source, cells in zip(grid.sources, grid.cells, strict=True)
    ]
    tight = len(names) > 7 or any(len(part) > 14 for name in names for part in name.split("/"))
    return tag(
        "div.scrolls",
        tag("table.matrix.tight" if tight else "table.matrix", tag("thead", head), tag("tbody", rows)),
    )


def _heading(name: str, scope: str) -> Node:
    # The pods of a Deployment differ at the end.
    short = name if len(name) <= LONGEST else f"{name[: LONGEST - 9]}…{name[-8:]}"
    namespace, slash, rest = short.rpartition("/")
    return tag("th", tag("div", tag("span.muted", namespace + slash), rest), scope=scope, title=name)


def graph(grid: Grid, target: Target, own: Callable[[str], str]) -> dict[str, Any]:
    """Return ECharts options that draw the grid as a graph. ``own`` gives the link for a node."""
    styles = {OPEN: {"color": "#3a9e68"}, PARTLY: {"color": "#cf9422", "type": "dashed"}}
    names = sorted({each.name for each in (*grid.sources, *grid.destinations)})
    arrows = [
        {
            "source": source.name,
            "target": other.name,
            "lineStyle": styles[look(cell)],
            "href": target(source.name, other.name, cell),
        }
        for source, cells in zip(grid.sources, grid.cells, strict=True)
        for other, cell in zip(grid.destinations, cells, strict=True)
        if cell.passes and source.name != other.name
    ]
    series = {
        "type": "graph",
        "layout": "none",  # in its own circle, the arrows of both directions cover each other
        "preserveAspect": True,
        "left": "18%",
        "right": "18%",
        "top": 40,
        "bottom": 50,
        "data": [
            {"name": name, "href": own(name), **_on_circle(place, len(names))}
            for place, name in enumerate(names)
        ],
        "links": arrows,
        "symbolSize": 20,
        "itemStyle": {"color": "#4f86dc"},
        "label": {"show": True, "fontSize": 13, "fontFamily": "Roboto", "color": "#888"},
        "edgeSymbol": ["none", "arrow"],
        "lineStyle": {"width": 2, "opacity": 0.85, "curveness": 0.08},
        "labelLayout": {"hideOverlap": True},
        "emphasis": {"focus": "adjacency"},
    }
    return {"animation": False, "series": [series]}


def _on_circle(place: int, count: int) -> dict[str, Any]:
    """Position a graph node on a circle, with its label on the outside."""
    angle = math.tau * (place - 0.5) / count
    x, y = math.sin(angle), -math.cos(angle)
    side = ("right" if x > 0 else "left") if count > 4 and abs(y) < 0.92 else "bottom" if y > 0 else "top"
    return {"x": round(130 * x), "y": round(100 * y), "label": {"position": side}}

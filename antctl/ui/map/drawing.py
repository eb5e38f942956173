"""Draw one part of the traffic map as SVG. Boxes and edges are links."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from antctl.flows.sentences import size
from antctl.ui.map.layout import HEIGHT, WIDTH, Curve, Layout, Point, arrange
from antctl.ui.map.model import VERDICTS, Box, Edge
from antctl.ui.widgets.display import Node, tag
from antctl.ui.widgets.parts import counted

MAX_LABELED: Final = 20  # edges; more have tooltips only
_LETTERS: Final = 19  # that fit into a box
_ARROW: Final = 8


def draw(
    edges: Sequence[Edge],
    members: set[Box],
    focus: str,
    box_url: Callable[[Box], str],
    edge_url: Callable[[Edge], str],
) -> Node:
    denied = {(each.source, each.destination) for each in edges if each.connections.keys() == {"Denied"}}
    layout = arrange([(each.source, each.destination) for each in edges], denied)
    sizes = Counter(box.group for box in members if box not in layout.boxes)
    internal = {each.source: each for each in edges if each.source == each.destination}
    arrows = [each for each in edges if each.source != each.destination]
    largest = max([1, *(each.octets for each in arrows)])
    return tag(
        "svg.map",
        [_arrow(each, layout, largest, edge_url(each)) for each in reversed(arrows)],
        _labels(arrows, layout) if len(arrows) <= MAX_LABELED else None,
        [
            _box(box, at, sizes[box.group], internal.get(box), box_url(box), focus in (box.group, str(box)))
            for box, at in layout.boxes.items()
        ],
        viewBox=f"0 0 {layout.width:.0f} {layout.height:.0f}",
        style=f"max-width: {layout.width:.0f}px; min-width: {layout.width * 0.85:.0f}px",
    )


def legend() -> Node:
    names = {
        "good": "Allowed",
        "bad": "Some denied",
        "warn": "A staged policy would drop some",
        "failed": "Some refused or unanswered",
        "off": "Unconfirmed or connecting",
    }
    return tag(
        "div.some.legend",
        [
            tag(
                "span",
                tag(f"svg.edge.{tone}", tag("path", d="M0 4H26", stroke_width=2), width=32, height=8),
                name,
            )
            for tone, name in names.items()
        ],
        tag("span", "↻ Traffic within a box"),
        tag("span", "Thicker lines carry more bytes. Click a box or a line."),
    )


def ports(edge: Edge, most: int) -> str:
    text = ", ".join(port for port, _ in edge.ports.most_common(most))
    return f"{text} +{len(edge.ports) - most}" if len(edge.ports) > most else text


def _summary(edge: Edge) -> str:
    verdicts = ", ".join(f"{count:,} {verdict.lower()}" for verdict, count in edge.connections.items())
    return f"{edge.source} → {edge.destination}: {ports(edge, 5)}; {verdicts}; {size(edge.octets)}"


def _box(box: Box, at: Point, members: int, internal: Edge | None, url: str, focused: bool) -> Node:
    count = counted(members, "workload") if box.has_pods else counted(members, "address", "addresses")
    return tag(
        "a.box" if box.name else "a.box.group",
        tag("title", _summary(internal) if internal else str(box)),
        tag("rect", width=WIDTH, height=HEIGHT, rx=6),
        tag("text", _domain_end(box.name) if box.is_domain else _shortened(box.name or box.group), x=9, y=18),
        tag("text.minor", _shortened(box.group if box.name else count), x=9, y=33),
        None if internal is None else tag(f"text.loop.{VERDICTS[internal.verdict]}", "↻", x=WIDTH - 19, y=35),
        href=url,
        transform=f"translate({_text(at)})",
        aria_label=str(box),
        aria_current="true" if focused else None,
        data_boxes=str(box),
        key=str(box),
    )


def _shortened(text: str) -> str:
    return text if len(text) <= _LETTERS else f"{text[: _LETTERS - 8]}…{text[-7:]}"


def _domain_end(name: str) -> str:
    """Keep the end of a long domain name, because that part shows who owns it."""
    return name if len(name) <= _LETTERS else f"…{name[1 - _LETTERS :]}"


def _arrow(edge: Edge, layout: Layout, largest: int, url: str) -> Node:
    *curves, (start, first, second, (x, y)) = layout.routes[edge.source, edge.destination]
    base = x - math.copysign(_ARROW, x - second[0])
    curves.append((start, first, second, (base, y)))
    path = "M" + "L".join(f"{_text(each[0])}C{_text(*each[1:])}" for each in curves)
    return tag(
        f"a.edge.{VERDICTS[edge.verdict]}",
        tag("title", _summary(edge)),
        tag("path.target", d=path),
        tag("path", d=path, stroke_width=round(1.3 + 3.7 * math.sqrt(edge.octets / largest), 1)),
        tag("polygon", points=_text((x, y), (base, y - 4.5), (base, y + 4.5))),
        href=url,
        tabindex=-1,  # the table has the same links
        data_boxes=f"{edge.source} {edge.destination}",
        key=f"{edge.source} {edge.destination}",
    )


def _labels(edges: Sequence[Edge], layout: Layout) -> Iterator[Node]:
    """Label each edge that has a free place between two columns."""
    taken: list[Point] = []
    for edge in edges:
        for x, y in _midpoints(layout.routes[edge.source, edge.destination]):
            if all(abs(x - other_x) > 70 or abs(y - other_y) > 25 for other_x, other_y in taken):
                taken.append((x, y))
                yield tag("text.label", ports(edge, 1), x=round(x), y=round(y - 3))
                yield tag("text.label.minor", size(edge.octets), x=round(x), y=round(y + 9))
                break


def _midpoints(curves: list[Curve]) -> Iterator[Point]:
    for (x, y), *_ in curves[1:]:  # in a lane
        yield x - math.copysign(WIDTH / 2, x - curves[0][0][0]), y
    for (x1, y1), _, _, (x2, y2) in curves:
        if x1 != x2:
            yield (x1 + x2) / 2, (y1 + y2) / 2


def _text(*points: Point) -> str:
    return " ".join(f"{x:.1f},{y:.1f}" for x, y in points)

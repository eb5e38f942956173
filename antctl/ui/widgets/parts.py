"""Small UI elements that all pages use. A tone is a color: good, warn, bad, info or off."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from urllib.parse import urlencode

from antctl.ui.cluster.watches import Watched
from antctl.ui.widgets.display import Content, Node, tag

ACTION_TONES = {"Allow": "good", "Accept": "good", "Pass": "info"}  # all others stop traffic


def address(path: str, /, **query: object) -> str:
    said = urlencode({key: value for key, value in query.items() if value}, safe="/:,")
    return f"{path}?{said}" if said else path


def link(text: Content, href: str) -> Node:
    return tag("a", text, href=href)


def button(text: str, href: str, primary: bool = False) -> Node:
    return tag("q-btn.primary" if primary else "q-btn", label=text, href=href, flat=True, no_caps=True)


def status(tone: str, text: str, why: str = "") -> Node:
    return tag(f"span.status.{tone}", text, title=why or None)


def badge(tone: str, text: str) -> Node:
    return tag(f"span.badge.{tone}", text)


def action(word: str) -> Node:
    return badge(ACTION_TONES.get(word, "bad"), word)


def notice(tone: str, head: str, *content: Content) -> Node:
    role = "alert" if tone == "bad" else "status"
    return tag(f"q-banner.notice.{tone}", tag("b", head), " ", content, dense=True, role=role)


def empty(head: str, *content: Content) -> Node:
    return tag("div.empty", tag("b", head), tag("p", content))


def loading() -> Node:
    return tag("div.empty", tag("q-spinner", size="24px"), tag("p", "Reading the cluster…"))


def nothing(watched: Watched, head: str, *content: Content) -> Node:
    """Render the placeholder for an empty list, which distinguishes no objects from no permission."""
    if watched.forbidden:
        scope = f"rights in {', '.join(watched.namespaces)}" if watched.namespaces else "cluster-wide rights"
        name = tag("code", watched.resource.full_name)
        return empty("No access", f"This needs {scope}: you may not list and watch ", name, ".")
    return empty(head, content) if watched.loaded else loading()


def card(title: str, *content: Content, aside: Content = None) -> Node:
    head = tag("div.head", tag("h2", title), aside)
    return tag("section.card", head, content, aria_label=title, key=title)


def panel(title: str, close: str, *content: Content) -> Node:
    """Render a details panel. Escape follows the link ``close``."""
    head = tag("div.head", tag("h2", title), tag("a.close", "✕", href=close, aria_label="Close"))
    return tag("aside.card", head, tag("div.body", content), aria_label="Details", tabindex=-1, key="panel")


def table(columns: Sequence[str], rows: Iterable[Sequence[Content] | Node]) -> Node | None:
    """Render a table, or return None without rows. A row that is a Node spans all columns.

    A column has a title and classes: ``number`` aligns it right, and ``minor`` hides it while a panel is
    open.
    """
    parts = [column.partition(".") for column in columns]

    def line(row: Sequence[Content] | Node) -> Node:
        if isinstance(row, Node):
            return tag("tr.across", tag("td", row, colspan=len(columns)))
        cells = zip(parts, row, strict=True)
        return tag(
            "tr", [tag(f"td.{classes}", cell, data_title=title) for (title, _, classes), cell in cells]
        )

    if not (lines := list(map(line, rows))):
        return None
    head = tag("tr", [tag(f"th.{classes}", title, scope="col") for title, _, classes in parts])
    return tag(
        "q-markup-table", tag("thead", head), tag("tbody", lines), flat=True, dense=True, wrap_cells=True
    )


def some(items: Sequence[Content], total: int) -> Node:
    more = tag("span.muted", f"and {total - len(items):,} more") if total > len(items) else None
    return tag("div.some", items, more)


def counted(number: int, one: str, many: str = "") -> str:
    return f"{number:,} {one if number == 1 else many or one + 's'}"


def seconds_since(stamp: str) -> float:
    return (datetime.now(UTC) - datetime.fromisoformat(stamp)).total_seconds()


def ago(stamp: str) -> Node | None:
    if not stamp:
        return None
    seconds = seconds_since(stamp)
    units = ((86400, "d"), (3600, "h"), (60, "min"))
    text = next((f"{seconds // size:.0f} {unit} ago" for size, unit in units if seconds >= size), "just now")
    return tag("time", text, datetime=stamp, title=stamp)

"""Tables as upstream's antctl prints them: padded cells, ``<NONE>``, summarized lists."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from antctl.output import terminal

LIMIT = 50  # characters of a list in one cell


def render(header: Sequence[str], rows: Iterable[Sequence[str]], sort: bool = False, indent: int = 0) -> str:
    """Format a text table. ``sort`` orders the rows by their cells, compared as text.

    Every cell is padded to its column's width, including the last. A single column gets neither padding nor
    ``<NONE>``. If the terminal is too narrow for the table plus ``indent``, each row becomes a paragraph.
    """
    body = [list(row) for row in rows]
    if sort:
        body.sort()
    if len(header) > 1:
        body = [[cell or "<NONE>" for cell in row] for row in body]
        widths = [max(len(row[column]) for row in [list(header), *body]) for column in range(len(header))]
        room = terminal.columns() - indent
        if body and sum(widths) + len(widths) - 1 > room:
            return "".join(_paragraph(header, row, room) for row in body)
    else:
        widths = [0]
    lines = [
        " ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True))
        for row in [list(header), *body]
    ]
    return "\n".join(lines) + "\n"


def _paragraph(header: Sequence[str], row: Sequence[str], width: int) -> str:
    cells = [f"{name}: {cell}" for name, cell in zip(header, row, strict=True)]
    return "\n".join(terminal.filled(cells, width, "    ", gap="  ")) + "\n"


def summarize(items: Iterable[str], limit: int = LIMIT) -> str:
    """Sort and join the items, truncated to ``limit`` characters: ``a,b + 3 more...``.

    If the suffix does not fit, more items are removed without correcting the count. Upstream does the same,
    and scripts compare the output.
    """
    ordered = sorted(items)
    text = ""
    for index, item in enumerate(ordered):
        candidate = f"{text},{item}" if index else item
        if index and len(candidate) > limit:
            rest = f" + {len(ordered) - index} more..."
            if len(text) + len(rest) > limit:
                text = ""
                for position, kept in enumerate(ordered):
                    longer = f"{text},{kept}" if position else kept
                    if position and len(longer) + len(rest) > limit:
                        break
                    text = longer
            return text + rest
        text = candidate
    return text


def generic(objects: Sequence[dict[str, object]], width: int = 15) -> str:
    """Format arbitrary objects as a table, with the first one's keys as columns at least 15
    characters wide.
    """
    from antctl.output.text import plain

    if not objects:
        return "\n"
    header = list(objects[0])
    rows = [[_cell(plain(item.get(key))) for key in header] for item in objects]
    lines = [header, *rows]
    widths = [max(width, max(len(line[column]) for line in lines) + 1) for column in range(len(header))]
    return (
        "\n".join(
            "".join(cell.ljust(size) for cell, size in zip(line, widths, strict=True)) for line in lines
        )
        + "\n"
    )


def _cell(value: object) -> str:
    import json

    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).strip('"')

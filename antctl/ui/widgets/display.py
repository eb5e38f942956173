"""A page region that is rendered again on each change.

NiceGUI would recreate the elements, which loses focus and selection in a live table. Here Vue receives the
content as data and patches the difference. Strings are always text, never markup.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, TypeAlias

import msgspec
from nicegui import ui

from apis.flow.words import printable

STATIC = Path(__file__).parent.parent / "static"
# Controls are invisible, and those of the writing direction turn the rest of a line around.
_CONTROLS = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff]")


class Node(msgspec.Struct, array_like=True):
    name: str
    attributes: dict[str, Any]
    children: list[Node | str]


Content: TypeAlias = "Node | str | Iterable[Content] | None"


def tag(name: str, /, *content: Content, **attributes: Any) -> Node:
    """Build a virtual DOM node. ``name`` is an HTML element or Quasar component with classes:
    ``td.number``.
    """
    name, *classes = name.split(".")
    named = {key.replace("_", "-"): value for key, value in attributes.items() if value is not None}
    if classes:
        named["class"] = " ".join(classes)
    return Node(name, named, list(_flat(content)))


def _flat(content: Iterable[Content]) -> Iterator[Node | str]:
    for each in filter(None, content):
        if isinstance(each, str):
            yield _CONTROLS.sub(lambda found: printable(found[0]), each)
        elif isinstance(each, Node):
            yield each
        else:
            yield from _flat(each)


class Display(ui.element, component=STATIC / "display.js"):
    def show(self, *content: Content) -> None:
        nodes = msgspec.json.encode(list(_flat(content))).decode()
        if nodes != self.props.get("nodes") and not self.is_deleted:
            self.props["nodes"] = nodes

"""The base of all pages: a URL query that holds the view's state, and controls bound to its keys."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from itertools import islice
from typing import Any, ClassVar, TypeVar

from nicegui import ui

from antctl.ui.cluster.mirror import Cluster
from antctl.ui.widgets.display import Display, Node, tag
from antctl.ui.widgets.parts import address

T = TypeVar("T")
LOOK = "dense outlined stack-label"


class Page:
    path: ClassVar[str]
    title: ClassVar[str]
    ages_after: ClassVar[float] = 3600  # seconds until it is rendered again without a change

    def __init__(self, cluster: Cluster, query: dict[str, str], moved: Callable[[Page], None]) -> None:
        self.cluster = cluster
        self.query = query
        self._moved = moved
        self._controls: dict[str, Any] = {}
        self._pagers: set[str] = set()
        Display().show(tag("h1", self.title))
        self.build()

    def build(self) -> None:
        """Create the page's input controls and output regions."""
        self.body = Display()

    async def show(self) -> None:
        """Render the page after the cluster or the URL query changes. A newer query cancels the call."""
        raise NotImplementedError

    async def feed(self) -> None:
        """Watch data that only this view needs. A new query restarts it."""

    def __getitem__(self, key: str) -> str:
        return self.query.get(key, "").strip()

    def here(self, **changes: object) -> str:
        """Return this view's URL, with the given query keys changed."""
        return address(self.path, **(self.query | changes))

    def take(self, query: dict[str, str]) -> None:
        self.query = query
        for key, control in self._controls.items():
            control.value = query.get(key, "")

    def move(self, **changes: str) -> None:
        self.take(self.query | changes)
        self._moved(self)

    def field(self, key: str, label: str, example: str = "", debounce: int = 0) -> ui.input:
        made = ui.input(label, placeholder=example, value=self.query.get(key, ""))
        made.props(f"{LOOK} maxlength=600 spellcheck=false autocapitalize=off autocomplete=off")
        if debounce:  # even 0 is a timer, which Enter can overtake
            made.props(f"debounce={debounce}")
        self._bind(key, made)
        return made

    def pod_field(self, key: str, label: str, example: str) -> ui.input:
        """Add an input field that autocompletes Pod names."""
        made, suggestions = self.field(key, label, example), Display()

        def suggest() -> None:
            names = (name for name in map("/".join, self.cluster.pods.objects) if self[key] in name)
            options = [tag("option", value=name) for name in islice(names, 20)]
            suggestions.show(tag("datalist", options, id=f"pods-{key}"))

        return made.props(f"list=pods-{key}").on_value_change(suggest).on("focus", suggest, args=[])

    def choice(self, key: str, label: str, options: dict[str, str]) -> None:
        """Add a selector that is bound to a query key. The option "" is the default."""
        if self.query.get(key, "") not in options:
            del self.query[key]
        self._bind(
            key, ui.select(options, label=label, value=self[key]).props(f"{LOOK} options-dense behavior=menu")
        )

    def _bind(self, key: str, control: Any) -> None:
        def changed() -> None:
            if (value := control.value or "") != self.query.get(key, ""):
                self.move(**dict.fromkeys(self._pagers, ""), **{key: value})

        self._controls[key] = control.on_value_change(changed)

    def switch(self, key: str, options: Mapping[str, str]) -> Node:
        links = (
            tag(
                "a", text, href=self.here(**{key: value}), aria_current="true" if self[key] == value else None
            )
            for value, text in options.items()
        )
        return tag("div.switch", links)

    def paged(
        self, items: Sequence[T], key: str = "page", size: int = 25, what: str = ""
    ) -> tuple[Sequence[T], Node | None]:
        """Paginate items: return those on the page that the URL selects, and links to the adjacent pages."""
        self._pagers.add(key)
        if len(items) <= size:
            return items, None
        last = (len(items) - 1) // size + 1
        number = min(max(int(self[key][:9]), 1), last) if self[key].isdecimal() else 1
        start, end = (number - 1) * size, min(number * size, len(items))
        links = (
            tag(
                "a",
                sign,
                href=self.here(**{key: to}) if 1 <= to <= last else None,
                aria_label=f"{word} {key}",
            )
            for sign, word, to in (("‹", "Previous", number - 1), ("›", "Next", number + 1))
        )
        shown = f"{start + 1:,}–{end:,}" if size > 1 else f"{end:,}"
        return items[start:end], tag("div.pager", f"{what} {shown} of {len(items):,}", links)


def command(text: str, run: Callable[[], Any], primary: bool = False) -> ui.button:
    return (
        ui.button(text, on_click=run, color=None).props("flat no-caps").classes("primary" if primary else "")
    )

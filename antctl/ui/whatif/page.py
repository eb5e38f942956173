"""The what-if page: an editor, and a preview of what its manifests would change."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from functools import partial

from nicegui import ui

from antctl.errors import CommandError
from antctl.ui.cluster.catalog import Policy
from antctl.ui.cluster.words import port_word
from antctl.ui.whatif import drafts, plan
from antctl.ui.whatif.plan import Plan
from antctl.ui.widgets.display import Content, Display, tag
from antctl.ui.widgets.page import Page, command
from antctl.ui.widgets.parts import address, badge, card, counted, empty, link, loading, notice, table
from antctl.whatif import preview, printing
from client.errors import ApiError, ConnectionFailed
from computation.reachability.comparing import CLOSES, OPENS
from computation.whatif.changes import OUTSIDE, Change

FAILURES = (CommandError, ApiError, ConnectionFailed)
IN_ADDRESS = 6000  # characters of a draft that a link carries
TONES = {OPENS: "good", CLOSES: "bad"}


class WhatIfPage(Page):
    """A policy editor with a preview of the affected connections.

    The URL query names a policy to ``edit``, ``enforce`` or ``delete``, or has a draft as ``yaml``.
    """

    path, title = "/what-if", "What if"

    def build(self) -> None:
        self._opened = ""  # the address that the editor's text is of
        self._original: Policy | None = None
        self._plan: Plan | None = None
        self._wanted = False  # a preview
        with ui.element().classes("split even"):
            with ui.element().classes("stack"):
                self._editor = ui.codemirror(
                    language="YAML",
                    theme="githubLight",
                    indent="  ",
                    on_change=self._edited,
                    keymap={"Mod-Enter": self._ask},
                ).classes("card")
                with ui.element().classes("controls"):
                    command("Preview", self._ask, primary=True)
                    self._button = command("Apply", self._apply)
                    Display().show(tag("small", "Ctrl+Enter previews. Esc, then Tab leaves the editor."))
            with ui.element().classes("stack"):
                self.body = Display()
        self._tell(loading())

    def _tell(self, *content: Content, ready: Plan | None = None) -> None:
        """Show the preview. Only the change that is on screen can be applied."""
        self._plan = ready
        self._button.set_enabled(ready is not None)
        self.body.show(content)

    def _edited(self) -> None:
        self._tell(
            card(
                "What would change",
                empty(
                    "Not previewed yet",
                    "Preview shows which connections would open or close. It changes nothing.",
                ),
            )
        )

    def _ask(self) -> None:
        text = self._editor.value
        self._wanted = True
        self.move(yaml=text if len(text) <= IN_ADDRESS and not self["delete"] else "")
        self._opened = self.here()

    async def show(self) -> None:
        if not self.cluster.loaded:
            return
        try:
            if self._opened != self.here():
                self._opened = self.here()
                await self._open()
            if self._wanted:
                self._wanted = False
                await self._preview()
        except FAILURES as error:
            self._tell(notice("bad", "No preview.", _message(error)))

    async def _open(self) -> None:
        named = self["delete"] or self["enforce"] or self["edit"]
        self._original = policy = self.cluster.policies.by_reference.get(named)
        self._editor.set_enabled(not self["delete"])
        self._button.text = "Delete" if self["delete"] else "Apply"
        text = "" if self["delete"] else self.query.get("yaml", "")
        if named and not text:
            policy = self._named()
            stored = await self.cluster.rest.request(
                "GET", policy.kind.resource.path(policy.value.metadata.name, policy.namespace)
            )
            text = drafts.editable(stored.json(), enforce=bool(self["enforce"]))
        self._editor.value = text or drafts.example(self.cluster.namespaces[0])
        self._edited()
        self._wanted = bool(self["yaml"] or self["delete"] or self["enforce"])

    def _named(self) -> Policy:
        if self._original is None:
            raise CommandError("There is no such policy: it was deleted, or you may not read it.")
        return self._original

    async def _preview(self) -> None:
        cluster, text = self.cluster, self._editor.value
        self._tell(card("What would change", loading()))
        now = cluster.computed.snapshot()
        compare: plan.Compare = preview.compare
        if cluster.blind_spots:
            compare = partial(plan.compare_for_team, cluster.session, cluster.blind_spots)
        compare = partial(plan.compare_with_usage, cluster.session, compare)
        if self["delete"]:
            policy = self._named()
            found = await asyncio.to_thread(
                plan.deleting,
                now,
                (policy.kind, policy.namespace, policy.value.metadata.name),
                policy.reference,
                compare,
            )
        else:
            found = await asyncio.to_thread(plan.applying, now, text, cluster.namespaces[0], compare)
        refusals = []
        for write in found.writes:
            try:
                await plan.carry_out(cluster.rest, write, dry=True)
            except FAILURES as error:
                refusals.append(notice("bad", f"{write} cannot be written.", _message(error)))
        if text == self._editor.value:
            self._tell(
                refusals,
                self._warnings(),
                card("What would change", _effects(found)),
                ready=None if refusals else found,
            )

    def _warnings(self) -> Iterator[Content]:
        if old := self._original:
            new = self.cluster.policies.by_reference.get(old.reference)
            if new is None or plan.version(new.value) != plan.version(old.value):
                yield notice(
                    "warn", f"{old.name} has changed since you opened it.", "You would overwrite that change."
                )

    async def _apply(self) -> None:
        if (found := self._plan) is None:
            return
        self._tell(loading())
        done: list[Content] = []
        for write in found.writes:
            try:
                await plan.carry_out(self.cluster.rest, write)
            except FAILURES as error:
                self._tell(done, notice("bad", f"Stopped at {write}.", _message(error)))
                return
            done.append(
                notice("good", f"{write.verb}d", link(str(write), address("/policies", q=write.name)))
            )
        self._original = None
        self._tell(done, card("What has changed", _effects(found._replace(writes=[]))))


def _message(error: Exception) -> str:
    return error.message if isinstance(error, ApiError) else str(error)


def _effects(found: Plan) -> Iterator[Content]:
    sums = [
        f"{printing.WORDS[change]} {counted(number, 'connection')}"
        for change, number in found.connections.items()
    ]
    nothing = "Nothing opens or closes." if found.conclusive else "The effect is not known: see the notes."
    yield tag(
        "div.body",
        [tag("p", badge("info", write.verb), f" {write}") for write in found.writes],
        tag("b", f"It {', '.join(sums)}." if sums else nothing),
        [tag("small", note) for note in found.notes],
    )
    yield table(("Change", "Connections", "Port"), [_row(each) for each in found.changes])


def _row(change: Change) -> list[Content]:
    each = change.difference()
    peers: Content = printing.peers(change)
    if not change.scope and [OUTSIDE] not in (change.sources, change.destinations):
        source, destination = map("/".join, each.example)
        port = port_word(each.traffic)
        href = address("/reachability", level="pods", source=source, destination=destination, on=port)
        peers = link(printing.peers(change), href)
    if change.in_use:
        peers = [peers, tag("div", tag("b", printing.usage(change.in_use)))]
    return [
        badge(TONES.get(each.change, "warn"), printing.WORDS[each.change]),
        [peers, change.condition and tag("small", f"if {change.condition}"), tag("small", change.reason)],
        (printing.ports(change) if change.port_ranges else port_word(each.traffic) or "any")
        + (", IPv6 only" if each.versions == (6,) else ""),
    ]

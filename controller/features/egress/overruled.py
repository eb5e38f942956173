"""Maintain the condition Overruled: for one of the Egress's Pods, another Egress wins a destination."""

from __future__ import annotations

import asyncio
import time
import warnings
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Final

from apis.antrea.egresses import Egress
from apis.kubernetes.meta import Condition
from apis.record import Change
from client.errors import ApiError, ConnectionFailed
from computation.egress_precedence import Claim, Loss, find_losses, granted_addresses
from computation.egresses import EgressGroup, Overlap, find_overlaps
from controller.core.context import Controller
from controller.core.informers.batch_processor import in_slices
from controller.core.informers.inputs import Key
from controller.core.informers.objects import Objects
from controller.core.informers.tables import Table
from controller.core.status.writer import condition
from controller.features.egress.externalips.conditions import updated_status
from runtime.pace import paced
from runtime.workqueue import ReconcileLoop, WorkQueue

OVERRULED: Final = "Overruled"
MAX_NAMED: Final = 5  # losses in one message
MIN_INTERVAL: Final = 0.5  # seconds between two computations
MAX_LOAD: Final = 0.05  # the share of time that the computations may take


def describe(name: str, losses: Collection[Loss], claims: Mapping[str, Claim] | None = None) -> Condition:
    """Return the condition of an overruled Egress. Losses by age come first, as they are rarely intended."""
    if claims is not None:
        warnings.warn("The argument claims is deprecated: omit it", DeprecationWarning, stacklevel=2)
    named = sorted(losses, key=lambda each: (not each.by_age, each))[:MAX_NAMED]
    parts = [
        f"Egress {each.winner} ({'older' if each.by_age else 'more specific'}) for {each.cidr}"
        for each in named
    ]
    more = ", and more" if len(losses) > len(named) else ""
    message = f"For some or all of its Pods, precedence goes to {', '.join(parts)}{more}."
    message += " If this is not intended, change appliedTo or destinations."
    return condition(
        OVERRULED, True, "OlderEgress" if named[0].by_age else "MoreSpecificDestination", message
    )


class OverruledReporter:
    """Writes the condition during one leadership term. Create a new instance for each term."""

    def __init__(self, controller: Controller, table: Table[Egress]) -> None:
        self._controller = controller
        self._table = table
        self._objects = Objects(controller.leader, table, Egress)
        self._edited: set[str] = set()  # Egresses whose claims are out of date
        self._claims: dict[str, Claim] = {}
        self._losses: dict[Overlap, dict[str, set[Loss]]] = {}
        self._desired: dict[str, Condition] = {}
        self._loop = ReconcileLoop("egress-overlaps", self._compute, at_start=False)
        self._writes = WorkQueue(self._write, name="egress-overruled", expected=(ApiError, ConnectionFailed))

    async def run(self) -> None:
        await self._controller.pump.synced.wait()
        self._controller.published.append(self._groups_changed)
        try:
            with self._table.subscribed(self._egress_changed):
                self._edited.update(name for _, name in self._table.heard)
                await self._compute()  # before any write, so that the last leader's conditions stay
                async with asyncio.TaskGroup() as group:
                    group.create_task(self._loop.run())
                    group.create_task(self._writes.run())
        finally:
            self._controller.published.remove(self._groups_changed)

    def _groups_changed(self, changes: list[Change]) -> None:
        if len(self._table.heard) > 1 and any(each.resource == EgressGroup.resource for each in changes):
            self._loop.trigger()

    def _egress_changed(self, key: Key, old: Egress | None, new: Egress | None) -> None:
        if _inputs(old) == _inputs(new):
            self._writes.add(key[1])  # a write may have met a conflict, or the condition was removed
        else:
            self._edited.add(key[1])
            self._loop.trigger()

    async def _compute(self) -> None:
        started = time.process_time()
        edited, self._edited = self._edited, set()
        async for name in paced(edited):
            self._claims.pop(name, None)
            if (egress := self._table.heard.get(("", name))) is not None:
                with suppress(ValueError):  # a malformed Egress has no effect
                    self._claims[name] = Claim.of(egress)
        overlaps: set[Overlap] = set()
        if len(self._claims) > 1:
            selected = await self._controller.pump.ask(self._controller.graph.egress_label_sets())
            overlaps = await in_slices(find_overlaps(selected, self._losses))
        if edited or overlaps != self._losses.keys():
            await self._update(overlaps, edited)
        self._loop.cooldown = max(MIN_INTERVAL, (time.process_time() - started) / MAX_LOAD)

    async def _update(self, overlaps: set[Overlap], edited: set[str]) -> None:
        previous, self._losses = self._losses, {}
        merged: dict[str, set[Loss]] = {}
        async for overlap in paced(overlaps):
            found = previous.get(overlap)
            if found is None or not edited.isdisjoint(overlap):
                claims = [self._claims[name] for name in overlap if name in self._claims]
                found = await asyncio.to_thread(find_losses, claims)  # there may be thousands of CIDRs
            self._losses[overlap] = found
            for name, losses in found.items():
                merged.setdefault(name, set()).update(losses)
        before = self._desired
        self._desired = {name: describe(name, merged[name]) async for name in paced(merged)}
        for name in {*edited, *before, *merged}:
            if name in edited or before.get(name) != self._desired.get(name):
                self._writes.add(name)

    async def _write(self, name: str) -> None:
        egress = self._objects.get(("", name))
        if egress is None or name in self._edited:
            return
        if (status := updated_status(egress, OVERRULED, self._desired.get(name))) is not None:
            try:
                await self._objects.patch(egress, {"status": {"conditions": status["conditions"]}}, "status")
            except ApiError as error:
                if error.status not in (404, 409):  # for these, the watch delivers the change
                    raise


def _inputs(egress: Egress | None) -> object:
    """Return the fields on which an Egress's claim depends, for comparison."""
    return egress and (egress.metadata.uid, egress.spec, granted_addresses(egress))

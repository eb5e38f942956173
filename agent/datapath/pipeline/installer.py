"""Track the installed flows, and send the difference from the desired state to the switch.

Each difference is one atomic bundle: groups, flow adds, flow modifications, flow deletions, group deletions.
Messages that the switch rejects are reported and omitted, and the rest is resent.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import replace
from typing import TypeVar

from agent.datapath.openflow.bundle import Bundle, BundleRejected
from agent.datapath.openflow.codec import descriptions
from agent.datapath.openflow.codec import messages as m
from agent.datapath.openflow.codec.errors import CodecError
from agent.datapath.openflow.codec.flow import KEY_LENGTH, Flow, conjunctions
from agent.datapath.openflow.codec.match import canonical
from agent.datapath.openflow.codec.messages import FlowCommand, Group, Meter
from agent.datapath.openflow.connection import Connection
from agent.datapath.pipeline import drift, metrics
from agent.datapath.pipeline.building import MISS
from agent.datapath.pipeline.cookies import ROUND_SHIFT
from agent.datapath.pipeline.desired import Desired
from agent.datapath.pipeline.group_meter_state import Difference, GroupMeterState
from agent.datapath.pipeline.results import CommitResult, FlowFailure, ProgrammerError
from agent.datapath.pipeline.tables import Layout
from runtime.pace import Pace, paced

log = logging.getLogger(__name__)

T = TypeVar("T")

FREED_AT_ONCE = 4096


class Installer:
    """Tracks and updates the state installed in the switch. The caller must serialize method calls."""

    def __init__(
        self,
        layout: Layout,
        round_number: int,
        desired: Desired,
        groups: GroupMeterState[Group],
        meters: GroupMeterState[Meter],
    ) -> None:
        self._layout = layout
        self._round = round_number
        self._desired = desired
        self._groups = groups
        self._meters = meters
        self.installed: dict[bytes, Flow] = {}
        self.failed: dict[bytes, FlowFailure] = {}
        self.before_sending: list[Callable[[], None]] = []
        self.complete: Callable[[], Awaitable[None]] | None = None

    async def dump(self, connection: Connection) -> list[Flow]:
        """Return the switch's flows, except those learned in the current cookie round."""
        learned = self._layout.learned
        found: list[Flow] = []
        xid = connection.next_xid()
        async for part in paced(await connection.collect(xid, m.flow_desc_request(xid))):
            flows = descriptions.flows(part)
            if learned:
                flows = [
                    flow
                    for flow in flows
                    if flow.table not in learned
                    or flow.priority == MISS
                    or flow.cookie >> ROUND_SHIFT != self._round
                ]
            found += flows
        return found

    async def changed_parts(self, connection: Connection, found: list[Flow]) -> set[str]:
        """Name the parts of the switch that differ from the installed state, given its dump ``found``."""
        tables = await drift.changed_tables(self.installed, found, self._layout.learned)
        parts = {f"table {self._layout.names.get(number, number)}" for number in tables}
        if self._groups.differs_from(
            await _dump_entries(connection, m.group_desc_request, descriptions.groups)
        ):
            parts.add("groups")
        if self._meters.differs_from(
            await _dump_entries(connection, m.meter_config_request, descriptions.meters)
        ):
            parts.add("meters")
        return parts

    async def apply_difference(
        self, connection: Connection, found: list[Flow], keep: Sequence[Flow] = ()
    ) -> CommitResult:
        """Reconcile the switch, given its dump ``found``. Undesired flows are deleted unless in ``keep``."""
        desired, pace = self._desired, Pace()
        if self.complete is not None:
            await self.complete()
        self.installed = installed = {}
        for flow in found:
            installed[flow.key] = flow
            if pace.due():
                await pace.yield_to_loop()
        self.failed.clear()
        desired.dirty.clear()
        bodies: list[bytes] = []  # of the desired flows
        for key in list(desired.keys()):
            there = installed.get(key)
            try:
                wanted = desired.flow(key)
            except CodecError:
                wanted = None  # reported when the bundle is built
            if there is not None and wanted is not None and (there == wanted or wanted.same_as(there)):
                installed[key] = wanted  # one object instead of two equal ones
            else:
                desired.dirty.add(key)
            if keep and wanted is not None:
                bodies.append(wanted.body)
            if pace.due():
                await pace.yield_to_loop()
        await self._recognize(pace)
        known: set[bytes] = set()  # desired conjunction IDs; computed only if needed
        for flow in keep:
            key = flow.key
            if key in installed and (key in desired.dirty or not desired.wants(key)):
                if bodies and conjunctions(flow.body):
                    known, bodies = await _conjunction_numbers(bodies, pace), []
                desired.keep(flow, known)
            if pace.due():
                await pace.yield_to_loop()
        for key in list(installed):
            if not desired.wants(key):
                desired.dirty.add(key)
            if pace.due():
                await pace.yield_to_loop()
        self._groups.found(await _dump_entries(connection, m.group_desc_request, descriptions.groups))
        self._meters.found(await _dump_entries(connection, m.meter_config_request, descriptions.meters))
        return await self.send(connection)

    async def _recognize(self, pace: Pace) -> None:
        """Mark desired flows as installed if the switch has them in a different encoding."""
        desired, installed = self._desired, self.installed
        missing = {key[:KEY_LENGTH] for key in desired.dirty}  # their (table, priority) prefixes
        if not missing:
            return
        for key in [key for key in installed if key[:KEY_LENGTH] in missing and not desired.wants(key)]:
            flow = installed[key]
            try:
                ours = key[:KEY_LENGTH] + canonical(key[KEY_LENGTH:])
                wanted = desired.flow(ours)
                if wanted is not None and wanted.same_as(flow):
                    del installed[key]
                    installed[ours] = wanted
                    desired.dirty.discard(ours)
            except CodecError:
                continue  # a field we do not know cannot be in a flow of ours
            finally:
                if pace.due():
                    await pace.yield_to_loop()

    async def send(self, connection: Connection) -> CommitResult:
        """Send the pending changes. Report and omit those that the switch rejects, and resend the rest."""
        if self.complete is not None:
            await self.complete()
        started = time.perf_counter()
        # Deleting a group or meter makes OVS delete every flow that uses it.
        may_end = not self._desired.has_unclaimed
        keys, pace = self._desired.take(), Pace()
        groups, meters = self._groups.take(may_end=may_end), self._meters.take(may_end=may_end)
        try:
            for hook in self.before_sending:
                hook()
            await self._add_meters(connection, meters)
            left_out: dict[bytes, str] = {}
            while True:
                try:
                    result = await self._send_bundle(connection, keys, groups, left_out, pace)
                    break
                except _Refused as refused:
                    left_out.update(refused.faults)
            await self._delete_meters(connection, meters)
            result = replace(result, meters=len(meters.changed) + len(meters.ended))
        except BaseException:
            self._desired.dirty |= keys
            self._groups.not_sent(groups)
            self._meters.not_sent(meters)
            raise
        finally:
            self._desired.taken_over()
        metrics.record_commit(result, time.perf_counter() - started)
        result = self._report(keys, left_out, result)
        while len(keys) > FREED_AT_ONCE:  # freeing 300,000 at once would block the event loop
            for _ in range(FREED_AT_ONCE):
                keys.pop()
            if pace.due():
                await pace.yield_to_loop()
        return result

    async def _send_bundle(
        self,
        connection: Connection,
        keys: set[bytes],
        difference: Difference[Group],
        left_out: dict[bytes, str],
        pace: Pace,
    ) -> CommitResult:
        """Send the group and flow changes as one bundle. Raises _Refused with the rejected keys."""
        groups, ended = difference.changed, difference.ended
        if left_out:
            groups = [group for group in groups if _group_key(group.number) not in left_out]
            ended = [number for number in ended if _group_key(number) not in left_out]
        if not keys and not groups and not ended:
            return CommitResult()
        desired, installed = self._desired, self.installed
        modifies: list[tuple[int, Flow]] = []
        deletes: list[Flow] = []
        sent: list[bytes] = []  # the key of each message, by its position
        present: list[Flow] = []  # what is in the switch afterwards
        added = 0
        try:
            async with Bundle(connection) as bundle:
                for group in groups:
                    # Use add-or-modify: after a cancelled commit, the group may or may not exist.
                    for message in m.group_mods(connection.next_xid, m.GROUP_PUT, group):
                        bundle.add_message(message)
                        sent.append(_group_key(group.number))
                    if pace.due():
                        await bundle.flow_control()
                        await pace.yield_to_loop()
                add, note = bundle.add_flow, sent.append
                for key in keys:
                    if pace.due():
                        await bundle.flow_control()
                        await pace.yield_to_loop()
                    if key in left_out:
                        continue
                    there = installed.get(key)
                    try:
                        wanted = desired.meant(key)
                        if wanted is not None and there is None:
                            add(0, wanted.cookie, key, wanted.body)
                            note(key)
                            present.append(wanted)
                            added += 1
                            continue
                    except CodecError as error:
                        left_out[key] = str(error)
                        continue
                    if wanted is None:
                        if there is not None:
                            deletes.append(there)
                    elif (
                        wanted is not there
                        and there is not None
                        and (wanted.body != there.body or wanted.cookie != there.cookie)
                    ):
                        # A modify keeps the counters but cannot change the cookie; an add replaces both.
                        same = wanted.cookie == there.cookie
                        modifies.append((FlowCommand.MODIFY_STRICT if same else FlowCommand.ADD, wanted))
                for command, flow in modifies:
                    try:
                        add(command, flow.cookie, flow.key, flow.body)
                    except CodecError as error:
                        left_out[flow.key] = str(error)
                        continue
                    note(flow.key)
                    present.append(flow)
                    if pace.due():
                        await bundle.flow_control()
                        await pace.yield_to_loop()
                for flow in deletes:
                    add(FlowCommand.DELETE_STRICT, 0, flow.key, b"")
                    note(flow.key)
                    if pace.due():
                        await bundle.flow_control()
                        await pace.yield_to_loop()
                for number in ended:
                    for message in m.group_mods(connection.next_xid, m.GROUP_DELETE, Group(number)):
                        bundle.add_message(message)
                        note(_group_key(number))
                    if pace.due():
                        await bundle.flow_control()
                        await pace.yield_to_loop()
        except BundleRejected as rejected:
            faults = {sent[index]: str(error) for index, error in rejected.faults.items()}
            if not faults:
                raise ProgrammerError(f"the switch refused a bundle as a whole: {rejected}") from None
            raise _Refused(faults) from None
        self._groups.sent(Difference(groups, ended))
        result = CommitResult(added, len(present) - added, len(deletes), len(groups) + len(ended))
        # Empty the lists gradually: freeing them at once would block the event loop.
        while present:
            flow = present.pop()
            installed[flow.key] = flow
            sent.pop()
            if pace.due():
                await pace.yield_to_loop()
        while deletes:
            installed.pop(deletes.pop().key, None)
            if pace.due():
                await pace.yield_to_loop()
        return result

    async def _add_meters(self, connection: Connection, difference: Difference[Meter]) -> None:
        """Add or modify meters before the flows that use them. Meter-mods cannot be bundled."""
        for meter in difference.changed:
            command = m.METER_MODIFY if self._meters.is_there(meter.number) else m.METER_ADD
            connection.send(m.meter_mod(connection.next_xid(), command, meter))
        if difference.changed:
            await connection.barrier()

    async def _delete_meters(self, connection: Connection, difference: Difference[Meter]) -> None:
        """Delete meters after the flows that used them."""
        for number in difference.ended:
            connection.send(m.meter_mod(connection.next_xid(), m.METER_DELETE, Meter(number, 0, 0)))
        if difference.ended:
            await connection.barrier()
        self._meters.sent(difference)

    def _report(self, keys: set[bytes], left_out: dict[bytes, str], result: CommitResult) -> CommitResult:
        if self.failed:
            for key in keys:
                self.failed.pop(key, None)
        if not left_out:
            return result
        failures = []
        for key, reason in left_out.items():
            number = _group_number(key)
            if number is not None:
                failure = FlowFailure(f" group {number}", (self._groups.owner(number),), reason)
            else:
                text = self._name(key)
                failure = FlowFailure(text, tuple(self._desired.owners(key)), reason)
                self.failed[key] = failure
                self._operation(key).errors.inc()
            failures.append(failure)
            log.error("%s", failure)
        return replace(result, failures=tuple(failures))

    def _operation(self, key: bytes) -> metrics.Operation:
        if key not in self.installed:
            return metrics.ADD
        return metrics.MODIFY if self._desired.wants(key) else metrics.DELETE

    def _name(self, key: bytes) -> str:
        try:
            flow = self._desired.flow(key)
            return (flow or Flow(key, 0, b"")).format(self._layout.names)
        except CodecError:
            return Flow(key, 0, b"").format(self._layout.names)


async def _conjunction_numbers(bodies: Iterable[bytes], pace: Pace) -> set[bytes]:
    numbers: set[bytes] = set()
    for body in bodies:
        numbers.update(action[-4:] for action in conjunctions(body) or ())
        if pace.due():
            await pace.yield_to_loop()
    return numbers


async def _dump_entries(
    connection: Connection, request: Callable[[int], bytes], read: Callable[[bytes], Iterable[T]]
) -> list[T]:
    """Dump all groups or meters of the switch."""
    xid = connection.next_xid()
    found: list[T] = []
    async for part in paced(await connection.collect(xid, request(xid))):
        found += read(part)
    return found


class _Refused(Exception):
    """The switch rejected these keys; the rest of the bundle can be resent."""

    def __init__(self, faults: dict[bytes, str]) -> None:
        super().__init__(f"{len(faults)} refused")
        self.faults = faults


def _group_key(number: int) -> bytes:
    """Return a flow-style key for a group, using the unused table number 0xff."""
    return b"\xff" + number.to_bytes(4, "big")


def _group_number(key: bytes) -> int | None:
    return int.from_bytes(key[1:], "big") if key[0] == 0xFF else None

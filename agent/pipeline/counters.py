"""What rules of policies have decided on, as the flows of the metric tables count it (Antrea v2.7).

Each rule has flows of its own there, found by the id that its connections carry in their label, or that a
denied packet carries in a register. Only these flows are asked for: no more of the pipeline is read than what
counts."""

from __future__ import annotations

import asyncio
from typing import NamedTuple

from agent.model import Direction
from agent.openflow.codec import fields as f
from agent.openflow.codec.descriptions import FlowRecord, used_flow_records
from agent.pipeline import registers as r
from agent.pipeline.building import NORMAL
from agent.pipeline.cookies import Category
from agent.pipeline.policy_tables import TABLES
from agent.pipeline.programmer import FlowProgrammer
from agent.pipeline.tables import STAGED_METRIC

_NEW = 1  # the bit of ct_state


class Traffic(NamedTuple):
    sessions: int = 0
    packets: int = 0
    bytes: int = 0

    def __add__(self, other: Traffic) -> Traffic:  # type: ignore[override]
        return Traffic(*(one + another for one, another in zip(self, other, strict=True)))

    def since(self, before: Traffic) -> Traffic:
        """What has come since then. Counters that have fallen began anew: the switch has been restarted."""
        if self.packets < before.packets or self.bytes < before.bytes:
            return self
        return Traffic(*(max(0, now - then) for now, then in zip(self, before, strict=True)))


async def read(programmer: FlowProgrammer) -> dict[int, Traffic]:
    """By conjunction id. Raises ProgrammerError and OpenFlowError where the switch does not say."""
    found: dict[int, Traffic] = {}
    for direction, tables in TABLES.items():
        for part in await programmer.describe(tables.metric, Category.NETWORK_POLICY):
            for record in used_flow_records(part):
                if record.packets and record.flow.priority == NORMAL:
                    number, traffic = _counted(record, direction)
                    found[number] = found.get(number, Traffic()) + traffic
            await asyncio.sleep(0)
    return found


async def read_staged(programmer: FlowProgrammer) -> dict[int, Traffic]:
    """The first packets that staged rules would decide on, by the number that ends each flow's cookie. Raises
    as ``read`` does."""
    found: dict[int, Traffic] = {}
    for part in await programmer.describe(STAGED_METRIC, Category.NETWORK_POLICY):
        for record in used_flow_records(part):
            if record.packets:
                found[record.flow.cookie & 0xFFFFFFFF] = Traffic(record.packets, record.packets, record.bytes)
        await asyncio.sleep(0)
    return found


def _counted(record: FlowRecord, direction: Direction) -> tuple[int, Traffic]:
    match = record.flow.match
    denied = match.find(f.XREG[r.DENIED_CONJUNCTION.field.number >> 1].masked_header)
    if denied >= 0:
        return int.from_bytes(match[denied + 8 : denied + 12], "big"), Traffic(
            record.packets, record.packets, record.bytes
        )
    label = match.find(f.CT_LABEL.masked_header) + 4
    end = label + f.CT_LABEL.size - (0 if direction is Direction.INGRESS else 4)
    state = match.find(f.CT_STATE.masked_header) + 4
    new = int.from_bytes(match[state : state + f.CT_STATE.size], "big") & _NEW
    return int.from_bytes(match[end - 4 : end], "big"), Traffic(
        record.packets if new else 0, record.packets, record.bytes
    )

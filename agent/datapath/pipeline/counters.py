"""Read per-rule traffic counters from the flows of the metric tables (Antrea v2.7).

Each rule's flows there match its conjunction ID: in ct_label for allowed connections, or in a register for
denied packets. Only these flows are dumped.
"""

from __future__ import annotations

from typing import NamedTuple

from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec.descriptions import FlowRecord, used_flow_records
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline.building import NORMAL
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.policy_tables import TABLES
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.tables import STAGED_METRIC
from agent.net.model import Direction
from runtime.pace import paced

_NEW = 1  # the bit of ct_state


class Traffic(NamedTuple):
    sessions: int = 0
    packets: int = 0
    bytes: int = 0

    def __add__(self, other: Traffic) -> Traffic:  # type: ignore[override]
        return Traffic(*(one + another for one, another in zip(self, other, strict=True)))

    def since(self, before: Traffic) -> Traffic:
        """Return the increase since ``before``. A decrease means that an OVS restart reset the counters."""
        if self.packets < before.packets or self.bytes < before.bytes:
            return self
        return Traffic(*(max(0, now - then) for now, then in zip(self, before, strict=True)))


async def read(programmer: FlowProgrammer) -> dict[int, Traffic]:
    """Return the traffic counters by conjunction ID. Raises ProgrammerError, OpenFlowError."""
    found: dict[int, Traffic] = {}
    for direction, tables in TABLES.items():
        async for part in paced(await programmer.describe(tables.metric, Category.NETWORK_POLICY)):
            for record in used_flow_records(part):
                if record.packets and record.flow.priority == NORMAL:
                    number, traffic = _counted(record, direction)
                    found[number] = found.get(number, Traffic()) + traffic
    return found


async def read_staged(programmer: FlowProgrammer) -> dict[int, Traffic]:
    """Return the counts of first packets that match staged rules, keyed by the low 32 bits of the flow
    cookie. Raises like ``read``.
    """
    found: dict[int, Traffic] = {}
    async for part in paced(await programmer.describe(STAGED_METRIC, Category.NETWORK_POLICY)):
        for record in used_flow_records(part):
            if record.packets:
                found[record.flow.cookie & 0xFFFFFFFF] = Traffic(record.packets, record.packets, record.bytes)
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

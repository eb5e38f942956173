"""Present the learned flows that admit SCTP replies on the userspace datapath as conntrack entries.

Policies check every other SCTP packet there (agent.datapath.pipeline.sctp). So deleting the flow is enough
to end an association.
"""

from __future__ import annotations

import functools
from collections.abc import AsyncGenerator, Collection, Sequence
from contextlib import aclosing

from agent.core.conntrack.entries import ANSWERED, Entry
from agent.core.conntrack.userspace import UserspaceTable
from agent.datapath.openflow.codec import descriptions, messages
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.connection import OpenFlowError
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.results import ProgrammerError
from agent.net.packet import address


class UserspaceTableWithSCTP(UserspaceTable):
    def __init__(self, programmer: FlowProgrammer) -> None:
        super().__init__(programmer.restoration.control, programmer.send)
        self._programmer = programmer

    async def scan(self, addresses: Collection[bytes] = ()) -> AsyncGenerator[list[Entry], None]:
        async with aclosing(super().scan(addresses)) as batches:
            async for entries in batches:
                yield entries
        try:
            parts = await self._programmer.describe(t.SCTP_LEARNED, Category.POD_CONNECTIVITY)
        except (OpenFlowError, ProgrammerError) as error:
            raise OSError(str(error)) from error
        for part in parts:
            yield [_entry(flow.match) for flow in descriptions.flows(part)]

    async def delete(self, entries: Sequence[Entry]) -> int:
        others = await self._delete_flows(entries)
        return len(entries) - len(others) + await super().delete(others)

    async def mark_ended(self, entries: Sequence[Entry]) -> None:
        self._programmer.restoration.note_ended(
            (each.zone, each.protocol, each.source, each.source_port, each.destination, each.port)
            for each in entries
        )
        await super().mark_ended(await self._delete_flows(entries))

    async def _delete_flows(self, entries: Sequence[Entry]) -> list[Entry]:
        """Delete the flows of the SCTP entries, and return the other entries."""
        build, others = self._programmer.builder(Category.POD_CONNECTIVITY), []
        for entry in entries:
            if entry.protocol != f.PROTO_SCTP:
                others.append(entry)
                continue
            match = (
                m.nw_src(address(entry.destination)[0]),
                m.nw_dst(address(entry.source)[0]),
                m.tp_src(f.PROTO_SCTP, entry.port, version=entry.version),
                m.tp_dst(f.PROTO_SCTP, entry.source_port, version=entry.version),
            )
            key = build.key(t.SCTP_LEARNED, 0, *match)
            if not self._send(
                functools.partial(messages.flow_mod, command=messages.FlowCommand.DELETE, key=key)
            ):
                raise OSError("ovs-vswitchd is disconnected or busy")
        if len(others) < len(entries):
            try:
                await self._programmer.wait_sent_enforced()
            except (OpenFlowError, ProgrammerError) as error:
                raise OSError(str(error)) from error
        return others


def _entry(match: bytes) -> Entry:
    """Return the association whose replies a learned flow matches. Its origin is unknown."""
    values = {term.field: term.value for term in m.terms(match)}
    version, ends = (4, (f.IPV4_DST, f.IPV4_SRC)) if f.IPV4_SRC in values else (6, (f.IPV6_DST, f.IPV6_SRC))
    client, server = (values[each].to_bytes(each.size) for each in ends)
    source_port, port = values[f.SCTP_DST], values[f.SCTP_SRC]
    return Entry(
        r.ZONE[version], f.PROTO_SCTP, client, source_port, server, port, server, port, client,
        mark=r.FROM_GATEWAY, status=ANSWERED,
    )  # fmt: skip

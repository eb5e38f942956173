"""Enforce strictEnforcement on a noEncap Node that cannot have the tunnel, and so has no Egress tables."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterator
from functools import partial

from agent.core.interfaces import InterfaceStore
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.results import ProgrammerError
from agent.features.egress.exceptions import ExceptCIDRs
from agent.features.egress.flows import STATIC
from agent.features.egress.inputs import Egress
from agent.features.egress.mark_flows import route_priority
from agent.features.egress.parts import Groups
from agent.net.model import IPNetwork
from apis.antrea.drops import DropReason
from apis.egress_routes import ALL_DESTINATIONS, EVERYWHERE, Candidate, routing_table
from client.informer import Informer
from runtime.workqueue import ReconcileLoop

_EXCEPTED = 130  # above each ``route_priority``, and below the routes to Pods


class StrictDrops:
    """Drops the traffic of strict Egresses, in front of L3Forwarding's default route."""

    def __init__(
        self,
        programmer: FlowProgrammer,
        egresses: Informer[Egress],
        exceptions: ExceptCIDRs,
        groups: Groups,
        interfaces: InterfaceStore,
    ) -> None:
        self.synced = asyncio.Event()
        self.loop = ReconcileLoop("egress-drops", self._reconcile, expected=(OSError, ProgrammerError))
        self._programmer, self._egresses, self._exceptions = programmer, egresses, exceptions
        self._groups, self._interfaces = groups, interfaces
        self._excepted: frozenset[IPNetwork] = frozenset()
        for subscribe in (egresses.on_change, exceptions.on_change, groups.on_egress_groups):
            subscribe(self.loop.trigger)
        interfaces.subscribe(lambda change: self.loop.trigger())

    def declare(self) -> None:
        self._programmer.set_flows(STATIC, list(self._flows()))

    async def install(self) -> None:
        self.declare()
        await self._programmer.commit()

    async def _reconcile(self) -> None:
        if self._egresses.synced and self._exceptions.known:
            self._excepted = await self._exceptions.networks()
            await self.install()
            self.synced.set()

    def _flows(self) -> Iterator[Flow]:
        build = self._programmer.builder(Category.EGRESS)

        def allow(priority: int, *match: bytes) -> Flow:
            do = (r.PKT_DESTINATION.load(r.TO_GATEWAY),)
            return build.flow(t.L3_FORWARDING, priority, *match, do=do, goto=t.L2_FORWARDING_CALC)

        drop = partial(build.drop, DropReason.STRICT_EGRESS, t.L3_FORWARDING)
        if not (ports := self._strict_egresses_by_port()):
            return
        yield from (allow(_EXCEPTED, m.nw_dst(cidr)) for cidr in self._excepted)
        for version in EVERYWHERE:
            yield allow(_EXCEPTED, m.ip(version), m.ct_state("+rpl+trk"))
            yield allow(_EXCEPTED, m.protocol(f.PROTO_SCTP, version), r.SCTP_REPLY.match(1))
            for port, candidates in ports.items():
                for prefix, name in routing_table(candidates, version).items():
                    route = route_priority(prefix), m.in_port(port), m.nw_dst(prefix)
                    yield drop(*route) if name else allow(*route)

    def _strict_egresses_by_port(self) -> dict[int, list[Candidate]]:
        """An Egress that has not been received yet counts as strict."""
        ports = defaultdict(list)
        for name, pods in self._groups.egress_groups.items():
            if (egress := self._egresses.objects.get(name)) is None or egress.strict:
                destinations = egress.destinations if egress else ALL_DESTINATIONS
                candidate = Candidate(name, destinations, strict=True, has_address=False, usable=False)
                for port in {each.ofport for pod in pods for each in self._interfaces.for_pod(*pod)}:
                    ports[port].append(candidate)
        return {port: candidates for port, candidates in ports.items() if port > 0}

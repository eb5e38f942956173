"""Connect the components for gateways, peers and Services, each of which uses the results of the former."""

from __future__ import annotations

import asyncio

from multicluster.context import Component
from multicluster.member.context import Member
from multicluster.member.gateways import Gateways
from multicluster.member.peers import Peers
from multicluster.member.pools import PoolCheck
from multicluster.member.services.caches import ServiceCaches
from multicluster.member.services.exports import ServiceExporter
from multicluster.member.services.imports import ServiceImporter


class Connectivity:
    def __init__(self, member: Member) -> None:
        self._gateways = Gateways(member)
        peers, caches = Peers(member, self._gateways), ServiceCaches(member)
        exporter = ServiceExporter(member, caches)
        self._dependents: list[Component] = [
            peers,
            exporter,
            PoolCheck(member, self._gateways, peers),
            ServiceImporter(member, caches, peers, exporter),
        ]

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._gateways.run())
            await self._gateways.ready.wait()
            for component in self._dependents:
                group.create_task(component.run())

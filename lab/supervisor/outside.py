"""Reconcile the external router with ExternalIPPools and Services (see lab.nodes.surroundings)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import msgspec

from client.informer import Informer
from client.reflector import Reflector
from client.resources import ENDPOINT_SLICES, EXTERNAL_IP_POOLS, SERVICES
from client.rest import RestClient
from lab.errors import LabError
from lab.nodes import surroundings
from lab.nodes.netns import path_of
from lab.nodes.surroundings import Gateway, LoadBalancerRoute
from lab.shell import run

_decode = msgspec.json.Decoder(dict[str, Any]).decode


class Outside:
    def __init__(
        self, client: RestClient, control: str, nodes: Callable[[], Mapping[str, Iterable[str]]]
    ) -> None:
        self._control = control
        self._nodes = nodes
        self._changed = asyncio.Event()
        self._there: set[Gateway | LoadBalancerRoute] = set()
        self._tables = [Informer(resource.plural, _decode) for resource in _RESOURCES]
        self._reflectors = [
            Reflector(client, resource.path(), table, optional=True)
            for resource, table in zip(_RESOURCES, self._tables, strict=True)
        ]
        for table in self._tables:
            table.on_change(self._changed.set)

    def nodes_changed(self) -> None:
        self._changed.set()

    async def run(self) -> None:
        """Watch and reconcile until cancelled."""
        async with asyncio.TaskGroup() as group:
            for reflector in self._reflectors:
                group.create_task(reflector.run())
            while True:
                await self._changed.wait()
                self._changed.clear()
                try:
                    await self._apply()
                except (LabError, ValueError, KeyError, TypeError) as error:
                    print(f"Failed to configure the external router: {error}", flush=True)

    async def _apply(self) -> None:
        pools, services, slices = (table.objects.values() for table in self._tables)
        wanted: set[Gateway | LoadBalancerRoute] = {
            *surroundings.gateways(pools),
            *surroundings.ways(services, slices, self._nodes()),
        }
        lines = surroundings.commands(self._there, wanted)
        self._there = wanted
        if lines:
            # -force continues after a failed command, such as adding an existing VLAN.
            argv = ["nsenter", f"--net={path_of(self._control)}", "ip", "-force", "-batch", "-"]
            _, _, err = await run(argv, stdin="\n".join(lines).encode(), check=False)
            if err and b"File exists" not in err:
                print(f"outside: {err.decode(errors='replace')}", flush=True)


_RESOURCES = (EXTERNAL_IP_POOLS, SERVICES, ENDPOINT_SLICES)

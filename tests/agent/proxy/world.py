"""A cluster's Services as one agent hears of them, and an Open vSwitch that remembers what it was told."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Collection
from typing import Any

import msgspec

from agent.core.nodes.controller import NodeController
from agent.core.services.endpoints import EndpointSlices
from agent.core.services.objects import Service, read_service
from agent.features.proxy.claims import Address
from agent.features.proxy.controller import ProxyController
from agent.features.proxy.model import BalancedPort, Changes, PortKey
from agent.features.proxy.options import Options
from agent.net.model import IPAddress
from client.endpoint import Endpoint
from client.informer import Informer
from client.rest import RestClient
from client.watch import WatchFrame
from tests.agent.pipeline.nodes import NODE1


def raw(document: Any) -> msgspec.Raw:
    return msgspec.Raw(json.dumps(document).encode())


class Switch:
    """Flows and Committer. At each commit an address belongs to one port at most."""

    def __init__(self) -> None:
        self.ports: dict[PortKey, BalancedPort] = {}
        self.applied: list[list[PortKey]] = []  # the keys of each step
        self.commits = 0
        self.away = False
        self.node_addresses: frozenset[IPAddress] = frozenset()

    def install_static(self) -> None: ...

    def set_node_addresses(self, addresses: Collection[IPAddress]) -> None:
        self.node_addresses = frozenset(addresses)

    def apply(self, changes: Changes) -> None:
        self.applied.append(list(changes))
        for key, port in changes.items():
            if port is None:
                self.ports.pop(key, None)
            else:
                self.ports[key] = port
        taken = Counter(
            Address(key.version, port.protocol, each.ip, each.port)
            for key, port in self.ports.items()
            for each in port.frontends
        )
        assert not [address for address, count in taken.items() if count > 1]

    def groups(self, namespace: str, service: str) -> frozenset[int]:
        return frozenset()

    def on_groups(self, callback: Any) -> None: ...

    async def commit(self) -> None:
        if self.away:
            raise ConnectionError("vswitchd is away")
        self.commits += 1


class World:
    def __init__(self, options: Options | None = None, **parts: Any) -> None:
        self.services: Informer[Service] = Informer("Service", read_service)
        self.endpoints = EndpointSlices(RestClient(Endpoint("http://127.0.0.1")), everything=True)
        self.nodes = NodeController(NODE1, None, None, None)  # type: ignore[arg-type]
        self.switch = Switch()
        self.proxy = ProxyController(
            "here",
            options or Options(),
            self.services,
            self.endpoints,
            self.nodes,
            self.switch,
            self.switch,
            **parts,
        )

    async def begin(self) -> None:
        """Empty lists of everything."""
        for handler in (self.services, self.endpoints, self.nodes):
            await handler.list_started()
            await handler.list_finished()

    async def service(self, name: str, *, age: int = 0, ips: Any = (), **spec: Any) -> None:
        spec = {"ports": [{"port": 80}], **spec}
        created = f"2026-01-01T00:00:{59 - age:02}Z"
        document = {
            "metadata": {"name": name, "namespace": "n", "creationTimestamp": created},
            "spec": spec,
            "status": {"loadBalancer": {"ingress": [{"ip": ip} for ip in ips]}},
        }
        await self.services.events([WatchFrame("MODIFIED", raw(document))])

    async def slice(self, name: str, service: str, *endpoints: Any, port: int = 8080, **fields: Any) -> None:
        """``endpoints``: an address, with the node's name behind a blank, or the whole object."""
        labels = {"kubernetes.io/service-name": service}
        document = {
            "metadata": {"name": name, "namespace": "n", "labels": labels},
            "addressType": "IPv4",
            "ports": [{"name": "", "protocol": "TCP", "port": port}],
            "endpoints": [_endpoint(each) if isinstance(each, str) else each for each in endpoints],
            **fields,
        }
        await self.endpoints.events([WatchFrame("MODIFIED", raw(document))])

    async def node(self, name: str, ip: str, zone: str = "") -> None:
        labels = {"topology.kubernetes.io/zone": zone} if zone else {}
        status = {"addresses": [{"type": "InternalIP", "address": ip}]}
        document = {"metadata": {"name": name, "labels": labels}, "status": status}
        await self.nodes.events([WatchFrame("MODIFIED", raw(document))])

    async def delete(self, handler: Any, name: str) -> None:
        namespace = {} if handler is self.nodes else {"namespace": "n"}
        await handler.events([WatchFrame("DELETED", raw({"metadata": {"name": name, **namespace}}))])

    def written(self) -> dict[str, str]:
        """By the Service's name: where it is reached, and by whom it is answered."""
        return {
            key.service: " ".join(
                [
                    *(f"{each.ip or '*'}:{each.port}" for each in port.frontends),
                    "->",
                    *(f"{each.ip}:{each.port}" for each in port.cluster or ()),
                ]
            )
            for key, port in sorted(self.switch.ports.items())
        }


def _endpoint(text: str) -> dict[str, Any]:
    address, _, node = text.partition(" ")
    return {"addresses": [address], "nodeName": node or None}

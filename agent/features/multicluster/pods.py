"""Find each Pod's Node where its address does not show it: in networkPolicyOnly and bridging mode."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from ipaddress import IPv4Network
from typing import NamedTuple

import msgspec

from client.informer import Informer
from client.reflector import Reflector
from client.resources import PODS
from client.rest import RestClient


class _Spec(msgspec.Struct, rename="camel"):
    node_name: str = ""
    host_network: bool = False


class _Address(msgspec.Struct):
    ip: str = ""


class _Status(msgspec.Struct):
    phase: str = ""
    pod_ips: list[_Address] | None = msgspec.field(default=None, name="podIPs")


class _Pod(msgspec.Struct):
    spec: _Spec = msgspec.field(default_factory=_Spec)
    status: _Status = msgspec.field(default_factory=_Status)


class Location(NamedTuple):
    address: IPv4Network
    node: str


def read_location(raw: bytes | msgspec.Raw) -> Location | None:
    """Return a Pod's IPv4 address and Node, or None if it has no address of its own. Raises ValueError."""
    pod = msgspec.json.decode(raw, type=_Pod)
    if pod.spec.host_network or pod.status.phase in ("Succeeded", "Failed"):
        return None
    ip = next((each.ip for each in pod.status.pod_ips or () if ":" not in each.ip), "")
    return Location(IPv4Network(f"{ip}/32"), pod.spec.node_name) if ip else None


class PodLocations:
    """Watches all Pods of the cluster, but only while it is enabled."""

    def __init__(self, kube: RestClient, on_change: Callable[[], None]) -> None:
        self.table: Informer[Location] = Informer("Pod", read_location)
        self._kube = kube
        self._on_change = on_change
        self._enabled, self._disabled = asyncio.Event(), asyncio.Event()

    def enable(self, enabled: bool) -> None:
        (self._disabled if enabled else self._enabled).clear()
        (self._enabled if enabled else self._disabled).set()

    async def run(self) -> None:
        while await self._enabled.wait():
            self.table.on_change(self._on_change)
            async with asyncio.TaskGroup() as tasks:
                watch = tasks.create_task(Reflector(self._kube, PODS.path(), self.table).run())
                await self._disabled.wait()
                watch.cancel()
            self.table = Informer("Pod", read_location)

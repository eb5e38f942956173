"""Record secondary interfaces in the agent's run directory, one file for each."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path

import msgspec

from agent.features.secondarynetwork.networks import Selection
from runtime import log
from runtime.files import replace_file

logger = log.get(__name__)


class VirtualFunction(msgspec.Struct, frozen=True):
    """An SR-IOV device, with the settings that it had on the host."""

    pci_address: str
    name: str
    mac: str
    mtu: int


class Interface(msgspec.Struct):
    namespace: str
    pod: str
    container_id: str
    netns: str
    selection: Selection
    ifname: str
    mac: str = ""
    port: str = ""  # the host end of a VLAN interface
    vlan: int | None = None  # set while the port belongs on the bridge
    device: VirtualFunction | None = None
    ips: list[str] = []
    dns: dict[str, str | list[str]] = {}
    ready: bool = False  # false while it is being created or deleted
    warnings: list[str] = []  # about the parts of its NetworkAttachmentDefinition that were not applied


class Store:
    """Methods raise OSError."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._interfaces: dict[Path, Interface] = {}

    def __iter__(self) -> Iterator[Interface]:
        return iter(self._interfaces.values())

    def of_container(self, container_id: str) -> list[Interface]:
        return sorted(
            (each for each in self if each.container_id == container_id), key=lambda each: each.ifname
        )

    def load(self) -> None:
        """Read the previous agent's records. Blocks."""
        self._directory.mkdir(mode=0o700, exist_ok=True)
        for path in self._directory.glob("*.json"):
            try:
                interface = msgspec.json.decode(path.read_bytes(), type=Interface)
            except (OSError, ValueError, msgspec.DecodeError, RecursionError) as error:
                logger.error("Ignoring the unreadable file %s; recreate its Pod: %s", path, error)
            else:
                self._interfaces[self._path(interface)] = interface

    async def save(self, interface: Interface) -> None:
        path, data = self._path(interface), msgspec.json.encode(interface)
        self._interfaces[path] = interface
        await asyncio.to_thread(replace_file, path, data, None)

    async def delete(self, interface: Interface) -> None:
        path = self._path(interface)
        for each in (path.with_suffix(".tmp"), path):  # an earlier release may have left the first
            await asyncio.to_thread(each.unlink, missing_ok=True)
        self._interfaces.pop(path, None)

    def _path(self, interface: Interface) -> Path:
        return self._directory / f"{interface.container_id}@{interface.ifname}.json"

"""Serve ``ipam: {type: antrea}`` for another CNI plugin, which creates the interface itself."""

from __future__ import annotations

from contextlib import suppress
from ipaddress import ip_address, ip_interface
from typing import Any

import msgspec

from agent.core.cni.errors import INVALID_NETWORK_CONFIG, IPAM_FAILURE, CNIError
from agent.core.cni.requests import Request
from agent.core.ippools import Owner, PoolAddress, PoolAllocator, PoolError
from agent.host.arp_probe import answers_arp


class _Address(msgspec.Struct, omit_defaults=True):
    address: str
    gateway: str | None = None

    def __post_init__(self) -> None:
        if "/" not in self.address:
            raise ValueError(f"invalid address {self.address}: add the prefix length")
        self.address = str(ip_interface(self.address))
        if self.gateway:
            self.gateway = str(ip_address(self.gateway))


class _Route(msgspec.Struct, omit_defaults=True):
    dst: str
    gw: str | None = None

    def __post_init__(self) -> None:
        self.dst = str(ip_interface(self.dst))
        if self.gw:
            self.gw = str(ip_address(self.gw))


class _IPAM(msgspec.Struct):
    ippools: list[str] | None = None
    addresses: list[_Address] | None = None
    routes: list[_Route] | None = None
    dns: dict[str, Any] | None = None

    def __post_init__(self) -> None:
        if not self.ippools and not self.addresses:
            raise ValueError("at least one Antrea IPPool or static address must be specified")


class _Network(msgspec.Struct, rename="camel"):
    ipam: _IPAM
    # The keys with which the plugins macvlan, ipvlan and vlan name the physical network.
    master: str | None = None
    vlan_id: int | None = None
    link_in_container: bool | None = None

    async def is_address_used(self, address: PoolAddress) -> bool:
        if not self.master or self.link_in_container:
            return False
        return await answers_arp(self.master, address.ip, (self.vlan_id or 0) & 0xFFF)


class IPAMPlugin:
    def __init__(self, allocator: PoolAllocator) -> None:
        self._allocator = allocator

    async def handle(self, request: Request) -> bytes:
        """Run a CNI command and return its output. Raises CNIError.

        GC releases nothing, because an allocation does not record its network. The leak checks cover it.
        """
        owner = Owner(request.namespace, request.pod, request.container_id, request.ifname)
        try:
            if request.command == "ADD":
                return await self._add(request, owner)
            if request.command == "DEL":
                await self._allocator.release(owner)
            needs_address = request.command == "CHECK" and _decode(request).ipam.ippools
            if needs_address and owner not in await self._allocator.owners():
                raise PoolError(f"no IP Address association found for container {owner.container_id}")
        except PoolError as error:
            raise CNIError(IPAM_FAILURE, str(error)) from error
        return b""

    async def _add(self, request: Request, owner: Owner) -> bytes:
        network = _decode(request)
        ipam = network.ipam
        try:
            allocated = await self._allocator.allocate_per_family(
                ipam.ippools or (), owner, probe=network.is_address_used
            )
        except PoolError:
            with suppress(PoolError):  # the runtime's DEL retries
                await self._allocator.release(owner)
            raise
        addresses = [_Address(str(each.interface), str(each.gateway)) for each in allocated]
        return _result(request.version, addresses + (ipam.addresses or []), ipam)


def _decode(request: Request) -> _Network:
    try:
        return msgspec.json.decode(request.raw_config, type=_Network)
    except msgspec.DecodeError as error:
        raise CNIError(INVALID_NETWORK_CONFIG, f"Invalid IPAM configuration: {error}") from error


def _result(version: str, addresses: list[_Address], ipam: _IPAM) -> bytes:
    """Encode the result of ADD with the key order and indentation of the CNI project's Go library."""
    result: dict[str, Any] = {"cniVersion": version}
    for address in addresses:
        family, entry = ip_interface(address.address).version, msgspec.to_builtins(address)
        if version in ("0.1.0", "0.2.0"):  # one address per family
            entry["ip"] = entry.pop("address")
            entry["routes"] = [each for each in ipam.routes or () if ip_interface(each.dst).version == family]
            result.setdefault(f"ip{family}", entry)
        else:
            if version.startswith("0."):
                entry = {"version": str(family), **entry}
            result.setdefault("ips", []).append(entry)
            result["routes"] = ipam.routes or []
    result["dns"] = ipam.dns or {}
    return msgspec.json.format(msgspec.json.encode(result), indent=4)

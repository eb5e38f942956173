"""Watch the ranges of all IPPools, so that other features recognize the pool Pods of all Nodes."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from ipaddress import ip_address, summarize_address_range

import msgspec

from apis.addresses import IPAddress, IPNetwork, Range
from apis.antrea.ippools import Spec
from client.informer import Informer
from client.reflector import Reflector
from client.resources import IP_POOLS
from client.rest import RestClient


class _Pool(msgspec.Struct):
    spec: Spec


def _read(raw: bytes | msgspec.Raw) -> tuple[bytes, list[Range]]:
    spec = msgspec.json.decode(raw, type=_Pool).spec
    return ip_address(spec.subnet_info.gateway).packed, [each.whole for each in spec.ranges()]


def _networks(span: Range, gateway: IPAddress) -> Iterator[IPNetwork]:
    """Yield the CIDRs that cover a range, except for the gateway."""
    if gateway not in span:
        yield from summarize_address_range(*span)
        return
    if gateway != span.first:
        yield from summarize_address_range(span.first, gateway - 1)
    if gateway != span.last:
        yield from summarize_address_range(gateway + 1, span.last)


class PoolRanges:
    def __init__(self, client: RestClient) -> None:
        self._pools = Informer("IPPool", _read)
        self.reflector = Reflector(client, IP_POOLS.path(), self._pools)

    @property
    def synced(self) -> bool:
        return self._pools.synced

    @property
    def networks(self) -> list[IPNetwork]:
        ranges = ((span, gateway) for gateway, spans in self._pools.objects.values() for span in spans)
        return [network for span, gateway in ranges for network in _networks(span, ip_address(gateway))]

    def on_change(self, listener: Callable[[], None]) -> None:
        self._pools.on_change(listener)

    def __contains__(self, packed: bytes) -> bool:
        ip, pools = ip_address(packed), self._pools.objects.values()
        return any(ip in span for gateway, spans in pools if packed != gateway for span in spans)

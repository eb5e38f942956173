"""Watch the ranges of all IPPools, so that flow export and Traceflow recognize other Nodes' pool Pods."""

from __future__ import annotations

from ipaddress import ip_address

import msgspec

from apis.addresses import Range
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


class PoolRanges:
    def __init__(self, client: RestClient) -> None:
        self._pools = Informer("IPPool", _read)
        self.reflector = Reflector(client, IP_POOLS.path(), self._pools)

    def __contains__(self, packed: bytes) -> bool:
        ip, pools = ip_address(packed), self._pools.objects.values()
        return any(ip in span for gateway, spans in pools if packed != gateway for span in spans)

"""The ConfigMap that records which addresses the controller assigned, and to which interfaces.

An interface is recorded before EC2 is asked to assign to it, and forgotten after the address has left it.
So a controller that is killed in between leaks no address.
"""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import ip_address
from typing import Literal

import msgspec

from apis.addresses import IPAddress
from apis.kubernetes.meta import ObjectMeta
from client.errors import ApiError
from client.resources import CONFIG_MAPS
from client.rest import RestClient

NAME, KEY = "antrea-egress-aws", "assignments.json"

Holders = Mapping[str, str]
"""The IDs of the interfaces that may have an address, each with its instance's ID."""


class RecordsError(Exception):
    """The ConfigMap is missing or damaged."""


class _ConfigMap(msgspec.Struct):
    metadata: ObjectMeta
    data: dict[str, str] = {}


class _Document(msgspec.Struct):
    version: Literal[1]
    addresses: dict[str, Holders]


class Records:
    def __init__(self, client: RestClient, namespace: str) -> None:
        self.holders: Mapping[IPAddress, Holders] = {}
        self._client = client
        self._path = CONFIG_MAPS.path(NAME, namespace)
        self._version = ""

    async def load(self) -> None:
        """Read the ConfigMap. Raises RecordsError, ApiError or ConnectionFailed."""
        try:
            stored = msgspec.json.decode(await self._client.get(self._path), type=_ConfigMap)
            text = stored.data.get(KEY)
            addresses = msgspec.json.decode(text, type=_Document).addresses if text else {}
            self.holders = {ip_address(ip): holders for ip, holders in addresses.items()}
        except ApiError as error:
            if error.status not in (403, 404):
                raise
            remedy = "apply deploy/components/egress-aws"
            raise RecordsError(f"The ConfigMap {NAME} cannot be read: {error}; {remedy}") from error
        except (ValueError, msgspec.DecodeError) as error:
            remedy = f"correct or remove its key {KEY}"
            raise RecordsError(f"The ConfigMap {NAME} is invalid: {error}; {remedy}") from error
        self._version = stored.metadata.resource_version

    async def store(self, ip: IPAddress, holders: Holders) -> None:
        """Replace an address's record. Raises ApiError or ConnectionFailed."""
        if self.holders.get(ip, {}) == holders:
            return
        updated = {key: value for key, value in {**self.holders, ip: holders}.items() if value}
        text = msgspec.json.encode(_Document(1, {str(key): value for key, value in updated.items()})).decode()
        patch = {"metadata": {"resourceVersion": self._version}, "data": {KEY: text}}
        stored = msgspec.json.decode(await self._client.patch(self._path, patch), type=_ConfigMap)
        self.holders, self._version = updated, stored.metadata.resource_version

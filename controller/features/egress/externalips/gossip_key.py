"""Maintain the Secret antrea-memberlist-keys, whose key encrypts the agents' memberlist traffic.

A missing Secret is created. A deleted one is restored with the same key, because a new key would partition
running agents from those that start later. An existing Secret is never modified; edit it to change the key.
"""

from __future__ import annotations

import base64
import binascii
import secrets
from collections.abc import Sequence
from typing import Final

import msgspec

from client.errors import ApiError, ConnectionFailed
from client.reflector import Reflector
from client.resources import SECRETS
from client.rest import RestClient
from client.watch import WatchFrame
from runtime import log
from runtime.backoff import Backoff
from runtime.workqueue import ReconcileLoop

logger = log.get("controller.gossip_key")

SECRET: Final = "antrea-memberlist-keys"
FIELD: Final = "keys"
LENGTHS: Final = (16, 24, 32)  # bytes


class _Secret(msgspec.Struct):
    data: dict[str, str] | None = None


class GossipKey:
    """Maintains the Secret with the memberlist encryption key.

    Every replica watches it (`follow`), and the leader recreates it if it is missing (`provide`).
    """

    def __init__(self, client: RestClient, namespace: str) -> None:
        self._client = client
        self._namespace = namespace
        self._listed = False
        self._keys = b""  # the last usable content of the field
        self._missing = False
        self._loop = ReconcileLoop(
            "gossip-key", self._reconcile, expected=(ApiError, ConnectionFailed), backoff=Backoff(0.5, 60)
        )

    async def follow(self) -> None:
        """Watch the Secret until cancelled."""
        path = SECRETS.path(namespace=self._namespace)
        await Reflector(self._client, path, self, field_selector=f"metadata.name={SECRET}").run()

    # --- watch handlers ---

    async def list_started(self) -> None:
        self._listed = False

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        for item in items:
            self._listed = True
            self._read(item)

    async def list_finished(self) -> None:
        self._found(self._listed)

    async def events(self, events: Sequence[WatchFrame]) -> None:
        for event in events:
            if event.type != "DELETED":
                self._read(event.object)
            self._found(event.type != "DELETED")

    def _found(self, exists: bool) -> None:
        self._missing = not exists
        self._loop.trigger()

    def _read(self, raw: bytes | msgspec.Raw) -> None:
        try:
            data = msgspec.json.decode(raw, type=_Secret).data or {}
            content = base64.b64decode(data.get(FIELD, ""), validate=True)
            problem = gossip_key_error(content)
        except (msgspec.MsgspecError, binascii.Error, ValueError) as error:
            content, problem = b"", str(error)
        if not problem:
            self._keys = content
            return
        logger.warning(
            "The Secret %s/%s has no usable key, and agents that start have none: %s; correct it, or delete "
            "it to have one made",
            self._namespace,
            SECRET,
            problem,
        )

    # --- reconciliation ---

    async def provide(self) -> None:
        """Create the Secret whenever it is missing, until cancelled. Can be restarted."""
        await self._loop.run()

    async def _reconcile(self) -> None:
        self._loop.cooldown = 0
        if self._missing:
            await self._create()
            self._loop.cooldown = 0.5  # for the watch to report the new Secret
            self._loop.trigger()

    async def _create(self) -> None:
        keys = self._keys or base64.b64encode(secrets.token_bytes(max(LENGTHS)))
        document = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": SECRET, "namespace": self._namespace, "labels": {"app": "antrea"}},
            "type": "Opaque",
            "data": {FIELD: base64.b64encode(keys).decode()},
        }
        try:
            await self._client.create(SECRETS.path(namespace=self._namespace), document)
        except ApiError as error:
            if error.reason != "AlreadyExists":  # another replica was quicker
                raise


def gossip_key_error(content: bytes) -> str:
    """Return why the first key (one per line, in base64) is unusable, or "" if it is valid."""
    lines = content.split()
    if not lines:
        return f"its field {FIELD} is empty"
    try:
        length = len(base64.b64decode(lines[0], validate=True))
    except binascii.Error as error:
        return f"the first line of its field {FIELD} is no base64: {error}"
    if length not in LENGTHS:
        return f"the first key has {length} bytes, not 16, 24 or 32"
    return ""

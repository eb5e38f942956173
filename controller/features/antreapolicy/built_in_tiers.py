"""Create the six built-in Tiers when they are missing, and restore their priorities (Antrea v2.7, "Tier").

Creation goes through the controller's own webhook, so it may fail until the certificate is published or the
CRD is installed. It is retried indefinitely with exponential backoff. Edited descriptions are preserved.
"""

from __future__ import annotations

from typing import Final

import msgspec

from apis.antrea.tiers import BUILT_IN
from client.errors import ApiError, ConnectionFailed
from client.resources import TIERS
from client.rest import RestClient
from controller.core.informers.inputs import Key
from runtime import log
from runtime.backoff import Backoff
from runtime.workqueue import ReconcileLoop, reconcile_until_success

logger = log.get("controller.tiers")

# In creation order, each with the name used in its description.
TIERS_AT_START: Final = (
    ("baseline", "Baseline"),
    ("application", "default Application"),
    ("platform", "Platform"),
    ("networkops", "NetworkOps"),
    ("securityops", "SecurityOps"),
    ("emergency", "Emergency"),
)
RESYNC: Final = 300.0  # seconds; a Tier can be deleted before the watch has reported it
_EXPECTED: Final = (ApiError, ConnectionFailed, msgspec.MsgspecError)


class _Spec(msgspec.Struct):
    priority: int = 0


class _Tier(msgspec.Struct):
    spec: _Spec = msgspec.field(default_factory=_Spec)


class BuiltInTiers:
    def __init__(self, client: RestClient, backoff: Backoff | None = None) -> None:
        self._client = client
        self._backoff = backoff or Backoff(initial=0.3, maximum=10)
        self._well = False
        self._loop = ReconcileLoop(
            "built-in-tiers", self._ensure_all, expected=_EXPECTED, backoff=self._backoff, resync=RESYNC
        )

    def seen(self, key: Key, tier: object | None) -> None:
        """Record a Tier update, or its deletion (None). Deleting the CRD deletes the built-in Tiers too."""
        if tier is None and key[1] in BUILT_IN:
            self._loop.trigger()

    def problem(self, leading: bool = True) -> str | None:
        """Return a health error until initialization has started, or None.

        It need not finish, because the controller is useful without Tiers. A healthy standby stays healthy
        when it becomes the leader.
        """
        self._well = self._well or not leading
        return None if self._well else "initialization of the built-in Tiers has not started"

    async def run(self) -> None:
        """Create or repair the six Tiers, retrying until all exist."""
        self._well = True
        await reconcile_until_success(
            "built-in-tiers", self._ensure_all, expected=_EXPECTED, backoff=self._backoff
        )
        logger.info("Initialized the built-in Tiers")

    async def maintain(self) -> None:
        """Initialize the Tiers, then recreate those that ``seen`` reports as deleted, until cancelled."""
        await self.run()
        await self._loop.run()

    async def _ensure_all(self) -> None:
        for name, words in TIERS_AT_START:
            await self._ensure(name, f"[READ-ONLY]: System generated {words} Tier")

    async def _ensure(self, name: str, description: str) -> None:
        priority = BUILT_IN[name]
        try:
            present = msgspec.json.decode(await self._client.get(TIERS.path(name)), type=_Tier)
        except ApiError as error:
            if error.status != 404:
                raise
            await self._create(name, priority, description)
            return
        if present.spec.priority != priority:
            logger.info("Setting the priority of the Tier %s back to %d", name, priority)
            await self._client.patch(TIERS.path(name), {"spec": {"priority": priority}})

    async def _create(self, name: str, priority: int, description: str) -> None:
        document = {
            "apiVersion": TIERS.api_version,
            "kind": "Tier",
            "metadata": {"name": name},
            "spec": {"priority": priority, "description": description},
        }
        try:
            await self._client.create(TIERS.path(), document)
        except ApiError as error:
            if error.reason != "AlreadyExists":  # another replica was quicker
                raise

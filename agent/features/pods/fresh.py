"""Keep a list of free addresses that no Node has in a group, as a controller has confirmed.

A Pod with such an address cannot inherit the rules of an earlier Pod. So it needs no controller to start, and
no hold for a Node about which the controller knows nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable
from pathlib import Path

from agent.core.cni.ipam import HostLocalIPAM
from agent.core.policies.channel import ControllerChannel
from agent.core.statefile import StateFile
from apis.controlplane.holds import MAX_ADDRESSES, AddressQuery, FreshAddresses
from runtime import log
from runtime.backoff import Backoff
from runtime.clustersize import period_factor
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)


class FreshList:
    """``version`` returns the version of the agent's last announcement."""

    def __init__(
        self, run_dir: Path, ipam: HostLocalIPAM, channel: ControllerChannel, version: Callable[[], int]
    ) -> None:
        self._file = StateFile(run_dir / "fresh-addresses.json", str)
        self._ipam = ipam
        self._channel = channel
        self._version = version
        self.addresses: set[str] = set()
        self._saved: set[str] = set()  # in the file, or in a write that has begun
        self._saving = asyncio.Lock()
        self._number = 0  # of the last query
        self._taken: set[str] = set()  # since that query, whose response is outdated for them
        self._retry = Backoff(0.5, 15)
        self.loop = ReconcileLoop("fresh-addresses", self._reconcile, expected=(OSError,))
        channel.listeners.append(self._on_message)

    async def restore(self) -> None:
        try:
            self.addresses = set(await self._file.load())
        except ValueError as error:
            logger.warning("%s. No address counts as fresh until a controller confirms it", error)
        self._saved = set(self.addresses)

    def take(self, ips: Iterable[str]) -> bool:
        """Remove the addresses from the list, and return whether all were in it."""
        taken = set(ips)
        were_fresh = taken <= self.addresses
        self.addresses -= taken
        self._taken |= taken
        self.refill()
        return were_fresh

    def refill(self) -> None:
        self._retry.reset()
        self.loop.trigger_after(1.0)

    async def save(self) -> None:
        """Store the list. If that fails, delete the outdated one. Raises OSError if that fails too."""
        async with self._saving:
            if self._saved != self.addresses:
                await self._write()

    async def save_without(self, taken: Collection[str]) -> None:
        """Like ``save``, but only if the file may list one of these addresses. New Pods share a write."""
        if not self._saved.isdisjoint(taken):
            async with self._saving:
                if not self._saved.isdisjoint(taken):
                    await self._write()

    async def _write(self) -> None:
        current = set(self.addresses)
        self._saved |= current
        try:
            await self._file.save(lambda: sorted(current))
            self._saved = current
        except OSError:
            await asyncio.to_thread(self._file.path.unlink, missing_ok=True)
            self._saved = set()

    def _on_message(self, message: object) -> None:
        if isinstance(message, FreshAddresses) and message.number == self._number:
            confirmed = set(message.ips) - self._taken
            self.addresses |= confirmed
            delay = self._retry.next() * period_factor(self._channel.cluster_size())
            self.loop.trigger_after(0 if confirmed else delay)

    async def _reconcile(self) -> None:
        self._number += 1
        self._taken.clear()
        upcoming = await asyncio.to_thread(self._ipam.upcoming, MAX_ADDRESSES // 2)
        if unknown := set(map(str, upcoming)) - self.addresses:
            self._channel.send(AddressQuery(tuple(unknown), self._version(), self._number))
        await self.save()

"""Remember across reboots which Pod addresses were used last, so that new Pods get other ones.

A reboot deletes the allocations. A Node that is cut off meanwhile still has the old addresses as endpoints,
and would send a Service's traffic to their new owners.
"""

from __future__ import annotations

import asyncio
from ipaddress import ip_address
from pathlib import Path

from agent.core.cni.ipam import HostLocalIPAM
from agent.core.statefile import StateFile
from runtime import log
from runtime.health import Severity
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

FILE = "used-addresses.json"
RELEASED = 1024  # stored free addresses for each Pod CIDR
COOLDOWN = 0.5  # seconds between writes


class AddressHistory:
    """Call ``restore`` before the first allocation, and trigger ``loop`` when Pods come and go."""

    def __init__(self, state_dir: Path, ipam: HostLocalIPAM) -> None:
        self._file = StateFile(state_dir / FILE, str, durable=True)
        self._ipam = ipam
        self._saved: list[str] = []
        self.loop = ReconcileLoop(
            "address-history",
            self.save,
            expected=(OSError,),
            cooldown=COOLDOWN,
            severity=Severity.WARNING,
            remedy=f"Make {state_dir} writable, or a reboot can give the addresses of old Pods to new ones.",
        )

    async def restore(self) -> None:
        try:
            saved = await self._file.load()
            await asyncio.to_thread(lambda: self._ipam.reuse_last([ip_address(each) for each in saved]))
            self._saved = saved
        except ValueError as error:
            logger.warning("Ignoring the history of Pod addresses, so they may be reused early: %s", error)

    async def save(self) -> None:
        """Store the history if it has changed. Raises OSError."""
        current = await asyncio.to_thread(lambda: [str(ip) for ip in self._ipam.recently_used(RELEASED)])
        if current != self._saved:
            await asyncio.to_thread(self._file.path.parent.mkdir, mode=0o700, parents=True, exist_ok=True)
            self._saved = await self._file.save(lambda: current)

"""Hand over Open vSwitch from an old Pod to its replacement on the same Node.

The new Pod starts first and waits, so traffic stops only for vswitchd's startup, not the Pod's. It detects
the old Pod's exit by ovsdb-server's database lock, which works with every version of this project.
"""

from __future__ import annotations

import asyncio
import fcntl
import os
from pathlib import Path

from runtime import log

logger = log.get("agent.container.ovs")

PAUSE = 0.02  # seconds between polls of the locks
TRUCE = 10.0  # seconds to back off after another container takes over the directory


class OVSHandover:
    def __init__(self, run_dir: Path) -> None:
        self._own = run_dir / "start_ovs.lock"
        self._database = run_dir / ".conf.db.~lock~"  # ovsdb-server's name for it
        self._socket = run_dir / "db.sock"
        self._held = -1

    async def take(self) -> None:
        """Wait until no other container runs OVS in this directory, and take the lock."""
        waiting = False
        while not self._taken():
            if not waiting:
                waiting = True
                logger.info("Another container runs Open vSwitch on this node: waiting for it to stop")
            await asyncio.sleep(PAUSE)

    def _taken(self) -> bool:
        if self._held < 0:
            file = os.open(self._own, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            if not _locked(file):
                os.close(file)
                return False
            self._held = file
        if not self._database.exists():
            return True
        file = os.open(self._database, os.O_RDWR | os.O_CLOEXEC)
        try:
            return _locked(file)
        finally:
            os.close(file)  # releases the lock for ovsdb-server

    async def lost(self) -> None:
        """Wait until another container removes the database socket without taking the lock. The agent Pod's
        ``antrea-ovs`` container does so after a rollback to an earlier version.
        """
        while self._socket.exists():
            await asyncio.sleep(1.0)

    def give_back(self) -> None:
        if self._held >= 0:
            os.close(self._held)
            self._held = -1


def _locked(file: int) -> bool:
    try:
        fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        return False
    return True

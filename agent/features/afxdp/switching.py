"""Change the type of an existing OVS port. It keeps its number, so its flows apply from the first packet."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Mapping
from contextlib import suppress

from agent.datapath.ovs import commands
from agent.datapath.ovs.database import Database, Row
from agent.datapath.ovs.ports import AF_XDP, Port
from agent.datapath.pipeline import unixctl
from agent.features.afxdp import obstacles
from agent.features.afxdp.obstacles import Obstacle
from agent.host import xdp

TIMEOUT = 30.0  # seconds for vswitchd to reopen a port
MAX_SLEEP = "500"  # microseconds; an idle polling thread then takes 3% of a core
_POLL = 0.05  # seconds
_NO_DEVICE = "No such device"  # the one error that is the same for both types
# Veths support the native mode. Without this option, OVS allocates its buffers once for each mode it tries.
_OPTIONS = {"xdp-mode": "native"}


class PortSwitch:
    """Its methods raise DatabaseError, TimeoutError or UnixctlError."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._own_programs: dict[str, int] = {}  # the ID of each AF_XDP port's program, once it is checked

    async def prepare(self) -> Obstacle | None:
        """Let the polling thread sleep when it is idle, or return why this vswitchd cannot use AF_XDP."""
        version = (await self._call("version")).partition("\n")[0].rpartition(" ")[2]
        root = await self._database.wait_for("its types of interface", self._described_root, TIMEOUT)
        if obstacle := obstacles.of_ovs(version, root["iface_types"]):
            return obstacle
        key = "pmd-maxsleep" if obstacles.release_of(version) < (3, 2) else "pmd-sleep-max"
        if key not in root["other_config"]:  # otherwise it may be the administrator's
            await self._database.transact(commands.set_other_config({key: MAX_SLEEP}))
        return None

    def _described_root(self) -> Row | None:
        return next((row for row in self._database.rows("Open_vSwitch") if row["iface_types"]), None)

    async def find_deaf(self, devices: Mapping[str, xdp.Device]) -> list[str]:
        """Return the open AF_XDP ports among ``devices`` that receive nothing, because their program is gone.

        Open vSwitch does not notice that. Also raises OSError or SubprocessError.
        """
        deaf, own = [], {}
        for name, device in devices.items():
            is_known = self._own_programs.get(name) == device.program_id
            if is_known or await asyncio.to_thread(xdp.feeds_socket, name):
                own[name] = device.program_id
                continue
            with suppress(unixctl.UnixctlError):  # a restarting vswitchd attaches its programs again
                if await self._is_open(name, AF_XDP) and not await asyncio.to_thread(xdp.feeds_socket, name):
                    deaf.append(name)
        self._own_programs = {name: number for name, number in own.items() if number}
        return deaf

    async def to_afxdp(self, port: Port) -> str:
        """Give a working port AF_XDP. If that fails, make it an ordinary port again and return the error."""
        await self._set(port, AF_XDP, _OPTIONS)
        if error := await self._wait_reopened(port.name, AF_XDP):
            await self.to_ordinary(port)
        return error

    async def to_ordinary(self, port: Port) -> None:
        """Make a port an ordinary one. A failure to open it is left to the port's owner."""
        failed = self._database.find("Interface", port.name)
        await self._set(port, "", {})
        await self._wait_reopened(port.name, "", failed["error"] if failed else [])

    async def _set(self, port: Port, kind: str, options: dict[str, str]) -> None:
        columns: dict[str, object] = {"type": kind, "options": options}
        if port.ofport > 0:
            columns["ofport_request"] = [port.ofport]
        await self._database.transact(commands.set_interface(port.name, columns))

    async def _wait_reopened(self, name: str, kind: str, earlier_error: object = None) -> str:
        """Wait until vswitchd has opened the port with this type. Return a new error, if it reports one."""
        error = ""
        async with asyncio.timeout(TIMEOUT):
            while (row := self._database.find("Interface", name)) is not None:
                if row["error"] and (row["error"] != earlier_error or _NO_DEVICE in row["error"][0]):
                    error = str(row["error"][0])
                    break
                if not row["error"] and await self._is_open(name, kind):
                    break
                await asyncio.sleep(_POLL)
        # The port may have another number in the datapath. Cached flows with the old one must not reach the
        # next port that gets it.
        await self._call("revalidator/purge")
        return error

    async def _is_open(self, name: str, kind: str) -> bool:
        line = rf"^\s*{re.escape(name)} \d+/\d+: \({kind or 'system'}\b"
        return re.search(line, await self._call("dpif/show"), re.MULTILINE) is not None

    async def _call(self, command: str) -> str:
        return await unixctl.call(unixctl.control_socket(self._database.run_dir), command, timeout=TIMEOUT)

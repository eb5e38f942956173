"""BIRD's configuration file and control socket, which the agent and the speaker's container share."""

from __future__ import annotations

import asyncio
import errno
import os
import re
import shutil
import subprocess
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

from runtime.files import replace_file

EGRESS_PREFIX = "egress_"  # of a protocol's name, followed by the Egress IP in hexadecimal
TIMEOUT = 10.0
RESERVE = 64 << 10  # bytes of blank lines after the configuration: room for more than 1,000 routes


class BirdError(Exception):
    """BIRD is unreachable or has rejected a command."""


class ProtocolStatus(NamedTuple):
    up: bool
    info: str  # for BGP, the session's state and its last error


def find_program() -> str | None:
    return shutil.which("bird", path=os.pathsep.join([*os.get_exec_path(), "/usr/sbin"]))


def installed_version() -> str:
    """Return the version of this image's BIRD, or an empty string if it is unknown. Blocks."""
    if (program := find_program()) is None:
        return ""
    try:
        output = subprocess.check_output([program, "--version"], stderr=subprocess.STDOUT, timeout=TIMEOUT)
    except (OSError, subprocess.SubprocessError):
        return ""
    return _version_in(output.decode(errors="replace"))


def _version_in(text: str) -> str:
    found = re.search(r"\d+(\.\d+)+", text)
    return found[0] if found else ""


class Bird:
    def __init__(self, config: Path) -> None:
        self.config = config
        self.socket = config.with_suffix(".ctl")
        self.version = ""  # of the process that answered the last command

    def write_config(self, content: bytes) -> None:
        """Replace the file atomically or, on a full disk, overwrite it in place. Blocks, and raises OSError.

        The file contains passwords, so its directory is private.
        """
        self.config.parent.mkdir(exist_ok=True)
        self.config.parent.chmod(0o700)
        try:
            replace_file(self.config, content + b"\n" * RESERVE, 0o600)
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise
            size = self.config.stat().st_size if self.config.exists() else 0
            if len(content) > size:
                raise OSError(
                    error.errno,
                    f"The file system of {self.config} is full, so this Node's BGP routes cannot change. "
                    "Free some space on the Node.",
                ) from error
            with self.config.open("r+b") as file:
                file.write(content.ljust(size, b"\n"))

    async def command(self, text: str) -> list[str]:
        """Run a command and return the lines of the reply, without their codes. Raises BirdError."""
        try:
            async with asyncio.timeout(TIMEOUT):
                reader, writer = await asyncio.open_unix_connection(str(self.socket))
                with closing(writer):
                    self.version = _version_in(" ".join(await _read_reply(reader)))  # the greeting
                    writer.write(f"{text}\n".encode())
                    return await _read_reply(reader)
        except OSError as error:
            raise BirdError(
                f"BIRD does not respond at {self.socket} ({str(error) or 'timed out'}): "
                "check this Node's antrea-bgp Pod"
            ) from error

    async def protocols(self) -> dict[str, ProtocolStatus]:
        """Return the status of each protocol by name. Raises BirdError."""
        # The columns are Name, Proto, Table, State, Since and Info.
        rows = map(str.split, (await self.command("show protocols"))[1:])
        return {row[0]: ProtocolStatus(row[3] == "up", " ".join(row[5:])) for row in rows if len(row) > 3}


async def _read_reply(reader: asyncio.StreamReader) -> list[str]:
    """Read one reply. Lines start with a space or a four-digit code; a space after the code ends it."""
    lines = []
    while line := (await reader.readline()).decode(errors="replace"):
        if line.startswith(" "):
            lines.append(line.strip())
            continue
        lines.append(line[5:].strip())
        if line.startswith(("8", "9")):
            raise BirdError(f"BIRD rejected a command: {lines[-1]}")
        if line[4:5] == " ":
            return lines
    raise ConnectionResetError("connection closed")

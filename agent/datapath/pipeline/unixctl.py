"""A client for ovs-vswitchd's control socket: ``ovs-appctl`` without a process per command.

The protocol is undelimited JSON-RPC, with string arguments and a string result. Commands run in vswitchd's
main thread, which also forwards packets on the userspace datapath.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncGenerator
from pathlib import Path

# The datapath name for dpctl commands. Without it, vswitchd warns that it finds no kernel datapath.
USERSPACE = "netdev@ovs-netdev"
MAX_REPLY = 256 << 20  # bytes; a conntrack entry takes about 200


class UnixctlError(Exception):
    """The command could not be sent, or vswitchd rejected it."""


class Refusal(UnixctlError):
    """vswitchd rejected the command; ``reason`` is its error text."""

    def __init__(self, text: str, reason: str) -> None:
        super().__init__(text)
        self.reason = reason


async def call(socket: str | Path, command: str, *arguments: str, timeout: float = 5.0) -> str:
    """Runs one command and gives its output. Raises UnixctlError."""
    request = json.dumps({"method": command, "params": list(arguments), "id": 0}).encode()
    try:
        async with asyncio.timeout(timeout):
            reader, writer = await asyncio.open_unix_connection(str(socket))
            try:
                writer.write(request)
                reply = await _reply(reader)
            finally:
                writer.close()
    except TimeoutError:
        raise UnixctlError(f"{socket} did not answer to {command} within {timeout} s") from None
    except OSError as error:
        raise UnixctlError(f"cannot send {command} to {socket}: {error.strerror or error}") from None
    if reply.get("error") is not None:
        reason = str(reply["error"]).strip()
        raise Refusal(f"{socket} refused {command}: {reason}", reason)
    return str(reply.get("result") or "")


async def lines(
    socket: str | Path, command: str, *arguments: str, timeout: float = 30.0
) -> AsyncGenerator[list[bytes], None]:
    """Run a command and yield its output in batches of a few hundred lines. The output must contain no quotes
    or backslashes. Raises UnixctlError.
    """
    begin, rest = b'"result":"', b""
    try:
        reader, writer = await asyncio.open_unix_connection(str(socket))
        try:
            writer.write(json.dumps({"method": command, "params": list(arguments), "id": 0}).encode())
            while not rest.endswith(b"}"):
                async with asyncio.timeout(timeout):
                    chunk = await reader.read(1 << 15)
                if not chunk:
                    raise UnixctlError(f"{socket} was closed in the middle of the answer to {command}")
                rest += chunk
                if begin and begin in rest:
                    begin, rest = b"", rest.partition(begin)[2]
                if not begin:
                    *whole, rest = rest.split(b"\\n")
                    yield whole
        finally:
            writer.close()
    except TimeoutError:
        raise UnixctlError(f"{socket} did not answer to {command} within {timeout} s") from None
    except OSError as error:
        raise UnixctlError(f"cannot send {command} to {socket}: {error.strerror or error}") from None
    if begin:
        raise UnixctlError(f"{socket} refused {command}: {rest.decode(errors='replace')}")


async def _reply(reader: asyncio.StreamReader) -> dict[str, object]:
    """Read until one JSON object is complete; the server does not close the socket after it."""
    data = bytearray()
    while True:
        chunk = await reader.read(1 << 20)
        if not chunk:
            raise UnixctlError(f"the control socket was closed after {len(data)} bytes of an answer")
        data += chunk
        if len(data) > MAX_REPLY:
            raise UnixctlError(f"an answer of more than {MAX_REPLY} bytes")
        if not data.rstrip().endswith(b"}"):
            continue
        try:
            value = json.loads(data)
        except ValueError:
            continue
        if not isinstance(value, dict):
            raise UnixctlError("an answer that is not a JSON object")
        return value


def control_socket(path: Path) -> Path:
    """Return the control socket of vswitchd, given either that socket or the run directory."""
    return (socket_of_vswitchd(path) or path / "ovs-vswitchd.ctl") if path.is_dir() else path


def socket_of_vswitchd(run_dir: Path) -> Path | None:
    """Return the control socket of the vswitchd in a run directory. Its name usually includes the PID."""
    fixed = run_dir / "ovs-vswitchd.ctl"
    if fixed.exists():
        return fixed
    try:
        pid = int((run_dir / "ovs-vswitchd.pid").read_text())
    except (OSError, ValueError):
        return None
    return run_dir / f"ovs-vswitchd.{pid}.ctl"

"""Puts an archive on a file server, by SFTP with a password (Antrea v2.7)."""

from __future__ import annotations

import asyncio
import base64
import importlib
import os
import warnings
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import SplitResult, unquote, urlsplit

from apiserver.diagnostics.archive import Archive

if TYPE_CHECKING:
    import asyncssh

PIECE = 1 << 18  # bytes that are read and sent at once
CONNECT_SECONDS = 20.0
SILENT_SECONDS = 15  # keepalive interval; three missed replies close the connection
PORT = 22


class Refused(Exception):
    """A permanent upload failure: a bad URL, password, host key or directory."""


class Unreachable(Exception):
    """A temporary upload failure, which can be retried."""


class FileServer(NamedTuple):
    """An SFTP server and its login. ``host_key`` is in SSH wire format; if empty, any server is trusted."""

    url: str
    host_key: bytes
    username: str
    password: str


async def upload(server: FileServer, name: str, archive: Archive) -> None:
    """Writes the file ``name`` in the directory that the URL names. Raises Refused, Unreachable."""
    await asyncio.to_thread(_load)
    import asyncssh

    url = address(server.url)
    assert url.hostname is not None
    try:
        async with (
            asyncssh.connect(
                url.hostname,
                url.port or PORT,
                username=server.username,
                password=server.password,
                known_hosts=([_key(server.host_key)], [], []) if server.host_key else None,
                # Ignore the host's SSH configuration, keys and agent.
                config=None,
                client_keys=None,
                agent_path=None,
                gss_host=None,
                preferred_auth=("password", "keyboard-interactive"),
                connect_timeout=CONNECT_SECONDS,
                login_timeout=CONNECT_SECONDS,
                keepalive_interval=SILENT_SECONDS,
            ) as connection,
            connection.start_sftp_client() as client,
        ):
            path = f"{unquote(url.path).rstrip('/')}/{name}"
            async with client.open(path, "wb") as file:
                for position in range(0, archive.size, PIECE):
                    piece = await asyncio.to_thread(os.pread, archive.file.fileno(), PIECE, position)
                    await file.write(piece, position)
    except (asyncssh.PermissionDenied, asyncssh.HostKeyNotVerifiable, asyncssh.KeyExchangeFailed) as error:
        raise Refused(f"{url.netloc}: {error.reason}") from error
    except (asyncssh.SFTPNoSuchFile, asyncssh.SFTPNoSuchPath, asyncssh.SFTPPermissionDenied) as error:
        raise Refused(f"{path} cannot be written on {url.netloc}: {error.reason}") from error
    except (asyncssh.Error, OSError, TimeoutError) as error:
        reason = getattr(error, "strerror", None) or error or "no answer in time"
        raise Unreachable(f"{url.netloc}: {reason}") from error


def address(text: str) -> SplitResult:
    """Parse ``host:port/path`` or ``sftp://host:port/path``. Raises Refused."""
    url = urlsplit(text if "://" in text else f"sftp://{text}")
    try:
        usable = url.scheme == "sftp" and url.hostname and (url.port is None or url.port)
    except ValueError:  # the port is no number
        usable = False
    if not usable:
        raise Refused(f"the file server's URL {text!r} is not of the form sftp://host:port/path")
    return url


def _load() -> None:
    """Import asyncssh on demand: it takes 0.1 s, and few agents need it."""
    # It still knows algorithms that cryptography will give up; they are not used unless both sides want them.
    warnings.filterwarnings("ignore", module="asyncssh")
    importlib.import_module("asyncssh")


def _key(wire: bytes) -> asyncssh.SSHKey:
    """Parse a public key in SSH wire format. Raises Refused."""
    import asyncssh

    length = int.from_bytes(wire[:4])
    text = wire[4 : 4 + length] + b" " + base64.b64encode(wire)
    try:
        return asyncssh.import_public_key(text)
    except asyncssh.KeyImportError as error:
        raise Refused(f"the file server's hostPublicKey is of no use: {error}") from error

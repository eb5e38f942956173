"""An asyncssh SFTP server with one user and one directory, and manifests that upload bundles to it."""

from __future__ import annotations

import base64
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import asyncssh
import yaml

from tests.docs.pages import code

USER, PASSWORD = "support", "pass word"


class _Server(asyncssh.SSHServer):
    def begin_auth(self, username: str) -> bool:
        return True

    def password_auth_supported(self) -> bool:
        return True

    def validate_password(self, username: str, password: str) -> bool:
        return (username, password) == (USER, PASSWORD)


class FileServer:
    """A running SFTP server. ``key`` is one of its two host keys, in SSH wire format."""

    def __init__(self, port: int, keys: list[asyncssh.SSHKey]) -> None:
        self.address = f"127.0.0.1:{port}"
        self.keys = keys
        self.key = keys[1].public_data

    def collection(self, name: str, path: str = "", **spec: Any) -> dict[str, Any]:
        """Return the documented SupportBundleCollection, pointed at this server."""
        document: dict[str, Any] = documented()[-1]
        document["metadata"]["name"] = name
        key = base64.b64encode(self.key).decode()
        server = {"url": f"sftp://{self.address}{path}", "hostPublicKey": key}
        document["spec"].update(spec, fileServer=server)
        return document


def documented() -> list[dict[str, Any]]:
    """Return the Secret, Role, RoleBinding and collection from docs/operations/supportbundles.md."""
    access, collection = code("operations/supportbundles.md", "Collect from many nodes", "yaml")
    secret = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "bundle-server", "namespace": "kube-system"},
        "stringData": {"username": USER, "password": PASSWORD},
    }
    return [secret, *yaml.safe_load_all(access), yaml.safe_load(collection)]


@asynccontextmanager
async def file_server(
    directory: Path, port: int = 0, keys: list[asyncssh.SSHKey] | None = None
) -> AsyncIterator[FileServer]:
    """Run an SFTP server with ``directory`` as its root."""
    keys = keys or [asyncssh.generate_private_key(kind) for kind in ("ssh-ed25519", "ecdsa-sha2-nistp256")]
    listening = asyncssh.listen(
        "127.0.0.1",
        port,
        server_factory=_Server,
        server_host_keys=keys,
        sftp_factory=lambda channel: asyncssh.SFTPServer(channel, chroot=str(directory).encode()),
    )
    async with listening as acceptor:
        yield FileServer(acceptor.get_port(), keys)

"""Offer the SFTP client to other features."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

from agent.core.feature import Feature
from agent.core.providers import FileUploadProvider
from agent.features.supportbundles import sftp
from apiserver.diagnostics.archive import Archive
from runtime.backoff import Backoff

ATTEMPTS = 5
TIMEOUT = 600  # seconds for all attempts


class FileUploads(Feature, FileUploadProvider):
    gates = ("PacketCapture",)

    async def upload(self, path: Path, url: str, host_key: bytes, username: str, password: str) -> None:
        server = sftp.FileServer(url, host_key, username, password)
        with await asyncio.to_thread(lambda: path.open("rb")) as file:
            try:
                async with asyncio.timeout(TIMEOUT):
                    await _upload(server, path.name, Archive(file, os.fstat(file.fileno()).st_size, ""))
            except TimeoutError as error:
                raise OSError(f"{url} took more than {TIMEOUT} seconds") from error
            except (sftp.Refused, sftp.Unreachable, ValueError) as error:
                raise OSError(str(error)) from error


async def _upload(server: sftp.FileServer, name: str, file: Archive) -> None:
    backoff = Backoff(initial=1, maximum=5)
    for _ in range(ATTEMPTS - 1):
        try:
            return await sftp.upload(server, name, file)
        except sftp.Unreachable:
            await backoff.wait()
    return await sftp.upload(server, name, file)

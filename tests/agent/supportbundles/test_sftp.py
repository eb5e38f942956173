"""Uploads to a real SFTP server."""

from __future__ import annotations

import hashlib
import os
import tempfile
from pathlib import Path

import asyncssh
import pytest

from agent.features.supportbundles import sftp
from agent.features.supportbundles.sftp import FileServer, Refused, Unreachable, address, upload
from apiserver.diagnostics.archive import Archive
from lab.ports import reserve
from tests.support.fileserver import PASSWORD, USER, file_server


@pytest.fixture
def archive() -> Archive:
    """Longer than some pieces, and no multiple of them."""
    content = os.urandom(3 * sftp.PIECE + 17)
    file = tempfile.TemporaryFile()  # noqa: SIM115 - it lives as long as the archive
    file.write(content)
    file.flush()
    return Archive(file, len(content), hashlib.sha256(content).hexdigest())


@pytest.mark.parametrize("url", ["sftp://{}/in%20box/", "{}/in%20box"])
async def test_the_file_arrives_whole(tmp_path: Path, archive: Archive, url: str) -> None:
    (tmp_path / "in box").mkdir()
    (tmp_path / "in box" / "a.tar.gz").write_bytes(b"x" * (archive.size + 100))  # of an earlier attempt
    async with file_server(tmp_path) as server:
        to = FileServer(url.format(server.address), server.key, USER, PASSWORD)
        await upload(to, "a.tar.gz", archive)
    arrived = (tmp_path / "in box" / "a.tar.gz").read_bytes()
    assert hashlib.sha256(arrived).hexdigest() == archive.sum


async def test_without_a_key_any_server_will_do(tmp_path: Path, archive: Archive) -> None:
    async with file_server(tmp_path) as server:
        await upload(FileServer(server.address, b"", USER, PASSWORD), "a", archive)
    assert (tmp_path / "a").stat().st_size == archive.size


async def test_what_would_fail_again_says_why(tmp_path: Path, archive: Archive) -> None:
    other = asyncssh.generate_private_key("ssh-ed25519").public_data
    async with file_server(tmp_path) as server:
        for wrong, complaint in (
            (FileServer(server.address, server.key, USER, "wrong"), "Permission denied"),
            (FileServer(server.address, other, USER, PASSWORD), "[Hh]ost key"),
            (FileServer(server.address, b"\0\0\0\3abc", USER, PASSWORD), "hostPublicKey is of no use"),
            (FileServer(f"{server.address}/none", server.key, USER, PASSWORD), "/none/a cannot be written"),
        ):
            with pytest.raises(Refused, match=complaint) as caught:
                await upload(wrong, "a", archive)
            assert PASSWORD not in str(caught.value)
    assert os.listdir(tmp_path) == []


async def test_a_server_that_is_away_may_come_back(archive: Archive) -> None:
    with pytest.raises(Unreachable, match="127"):
        await upload(FileServer(f"127.0.0.1:{reserve()}", b"", USER, PASSWORD), "a", archive)


def test_addresses() -> None:
    assert (address("h:22/a/b").hostname, address("sftp://[::1]:2222/a").port) == ("h", 2222)


@pytest.mark.parametrize("url", ["", "http://h/a", "sftp://", "h:port/a", "h:0/a", "/a"])
def test_what_is_no_address(url: str) -> None:
    with pytest.raises(Refused, match="is not of the form sftp://host:port/path"):
        address(url)

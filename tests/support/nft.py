"""Helpers for tests of nftables: wrappers around nft, and a set as nft 1.1.3 writes it."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from agent.host import netlink_framing as framing
from agent.host.nft import EMPTY_TABLE

HOST_NFT = shutil.which("nft") or "/usr/sbin/nft"


def without_empty_table(listing: str) -> str:
    """Remove the table that every change leaves from the output of `list tables` or `list ruleset`."""
    return listing.replace(f"table {EMPTY_TABLE} {{\n}}\n", "").replace(f"table {EMPTY_TABLE}\n", "")


def use_as_nft(script: str, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = directory / "nft"
    program.write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o700)
    monkeypatch.setenv("PATH", str(directory), prepend=":")


def reject_fib_and_fwd(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the kernel reject these rules with ENOENT, as it does when their modules are missing."""
    rewrite = r"sed -E 's/.*\b(fib|fwd) .*/jump missing-module/'"
    script = f'case "$*" in *"-f -") {rewrite} | {HOST_NFT} "$@";; *) exec {HOST_NFT} "$@";; esac'
    use_as_nft(script, directory, monkeypatch)


def add_newer_set() -> None:
    """Create the table inet foreign, with a set that crashes nft 1.0, in this thread's namespace."""
    subprocess.run([HOST_NFT, "add table inet foreign"], check=True)
    numbers = {4: 7, 5: 4, 10: 1}  # NFTA_SET_KEY_TYPE (ipv4_addr), KEY_LEN and ID
    attributes = {1: b"foreign\0", 2: b"banned\0", 13: bytes.fromhex("00040200000003080004040000000100")}
    attributes |= {kind: number.to_bytes(4, "big") for kind, number in numbers.items()}
    new_set = b"\1\0\0\0" + b"".join(framing.attribute(*each) for each in attributes.items())
    begin, end = (framing.message(kind, framing.REQUEST, 0, b"\0\0\0\n") for kind in (16, 17))
    with framing.open_socket(framing.NETFILTER) as sock:
        sock.send(
            begin + framing.message(0xA09, framing.REQUEST | framing.ACK | framing.CREATE, 0, new_set) + end
        )
        assert framing.error_code(sock.recv(4096)) == 0

"""Create, enter and remove named network namespaces. Each is recorded in a journal before it is created.

A namespace is removed only if a journal records both its name and its inode.
"""

from __future__ import annotations

import ctypes
import hashlib
import os
from pathlib import Path

from lab.errors import LabError
from lab.journal import Entry, Journal
from lab.shell import run

DIRECTORY = Path("/run/netns")
_CLONE_NEWNET = 0x40000000
_libc = ctypes.CDLL(None, use_errno=True)


def path_of(name: str) -> Path:
    return DIRECTORY / name


def mac_of(name: str, device: str) -> str:
    """Return the MAC address for a device of a namespace. Like that of hardware, it survives a reboot."""
    return "02:" + hashlib.sha256(f"{name}/{device}".encode()).digest()[:5].hex(":")


def enter(path: str | Path) -> None:
    """Move the calling thread into a network namespace. Its other threads stay where they are."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        if _libc.setns(descriptor, _CLONE_NEWNET) != 0:
            error = ctypes.get_errno()
            raise OSError(error, f"cannot enter the network namespace {path}: {os.strerror(error)}")
    finally:
        os.close(descriptor)


def inode(name: str) -> int | None:
    """Return the inode of a named network namespace, or None if the name is missing or a plain file."""
    try:
        found = path_of(name).stat()
    except FileNotFoundError:
        return None
    return found.st_ino if found.st_dev == os.stat("/proc/self/ns/net").st_dev else None


async def make(name: str, journal: Journal) -> None:
    """Create a namespace with loopback up. Raises LabError if the name is taken."""
    if path_of(name).exists():
        raise LabError(
            f"a network namespace {name} exists that this lab did not make. "
            "Choose another name for the lab (--name), or remove it yourself: ip netns del " + name
        )
    journal.write(Entry("netns", name))
    await run(["ip", "netns", "add", name])
    journal.write(Entry("netns", name, inode(name)))
    await run(["ip", "-n", name, "link", "set", "lo", "up"])


async def remove(name: str, journal: Journal) -> None:
    """Remove a namespace if the journal records it and it still exists."""
    entry = journal.remaining().get(("netns", name))
    if entry is None:
        return
    if removable(entry):
        await run(["ip", "netns", "del", name], check=False)
    journal.write(Entry("netns", name, gone=True))


async def remove_all(journal: Journal) -> None:
    for _, name in journal.remaining():
        await remove(name, journal)


def removable(entry: Entry) -> bool:
    """Return whether the name exists and belongs to the namespace that the journal recorded."""
    if (there := inode(entry.name)) is not None:
        return entry.inode in (None, there)
    try:  # an interrupted `ip netns del` leaves the empty file on which the namespace was mounted
        return path_of(entry.name).stat().st_size == 0
    except FileNotFoundError:
        return False


async def batch(name: str, commands: str) -> None:
    """Run ``ip -batch`` in the namespace, with one command per line."""
    await run(["ip", "-n", name, "-batch", "-"], stdin=commands.encode())


async def write_sysctls(name: str, values: dict[str, str]) -> None:
    """Set sysctls in the namespace: {"net/ipv4/ip_forward": "1"}."""
    script = "set -e\n" + "".join(f"echo {value} > /proc/sys/{key}\n" for key, value in values.items())
    await run(["nsenter", f"--net={path_of(name)}", "sh", "-c", script])

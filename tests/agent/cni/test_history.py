"""After a reboot, new Pods get the addresses that have been unused for longest."""

from __future__ import annotations

import ipaddress
from pathlib import Path

import pytest

from agent.container.clean_node import STATE_DIR, remove_files
from agent.core.cni import history
from agent.core.cni.history import FILE, AddressHistory
from agent.core.cni.ipam import HostLocalIPAM

CIDRS = [ipaddress.ip_network("10.77.1.0/29"), ipaddress.ip_network("fd00::/64")]


class Boot:
    """A Node between two reboots. Only the state directory outlasts it."""

    def __init__(self, host: Path, name: str) -> None:
        self.ipam = HostLocalIPAM(host / name, CIDRS)
        self.history = AddressHistory(host / STATE_DIR, self.ipam)

    def allocate(self, names: str) -> list[tuple[int, ...]]:
        """Return the last byte of each Pod's addresses."""
        return [tuple(ip.packed[-1] for ip in self.ipam.allocate(name)) for name in names]


async def test_unused_addresses_come_first_and_those_of_running_pods_last(tmp_path: Path) -> None:
    first = Boot(tmp_path, "first")
    assert first.allocate("abcd") == [(2, 2), (3, 3), (4, 4), (5, 5)]
    for name in "db":
        first.ipam.release(name)
    await first.history.save()

    second = Boot(tmp_path, "second")
    await second.history.restore()
    await second.history.save()  # a second reboot follows before any Pod starts

    third = Boot(tmp_path, "third")
    await third.history.restore()
    assert third.allocate("vwxyz") == [(6, 6), (5, 7), (3, 8), (2, 9), (4, 10)]


async def test_only_the_last_released_addresses_are_stored(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(history, "RELEASED", 1)
    first = Boot(tmp_path, "first")
    first.allocate("abc")
    for name in "ab":
        first.ipam.release(name)
    await first.history.save()
    second = Boot(tmp_path, "second")
    await second.history.restore()
    assert second.allocate("xy") == [(2, 2), (5, 5)]


async def test_a_damaged_file_is_ignored_and_uninstalling_deletes_it(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    file = tmp_path / STATE_DIR / FILE
    file.parent.mkdir(parents=True)
    file.write_text('{"version": 1, "ite')
    boot = Boot(tmp_path, "run")
    await boot.history.restore()
    assert "Ignoring the history of Pod addresses" in caplog.text
    assert boot.allocate("a") == [(2, 2)]
    remove_files(tmp_path)
    assert not file.exists()

"""Antrea's writers of CNI configurations, with damaged files, a full disk and an unknown runtime."""

from __future__ import annotations

import errno
import json
import os
from pathlib import Path

import pytest

from agent.container.install_cni_chaining import Chaining
from agent.container.migration import cniconfig
from agent.core.cni import confdir
from agent.host.files import CHAINED, CONFLIST, OVERRIDE
from runtime.files import replace_file
from tests.support.cni_installers import Host, load, network, store

PLAIN = json.dumps(network("antrea", "antrea")).encode()
MESHED = network("antrea", "antrea", "istio-cni")


@pytest.fixture
def host(tmp_path: Path) -> Host:
    host = Host(tmp_path)
    (host.bin / "istio-cni").touch()
    return host


@pytest.mark.parametrize("value", ["NaN", "1e999", "[" * 900 + "]" * 900], ids=["NaN", "infinite", "deep"])
def test_entry_that_would_spoil_antreas_file_is_not_copied(host: Host, value: str) -> None:
    text = '{"plugins": [{"type": "ptp"}, {"type": "istio-cni", "a": VALUE}]}'
    (host.conf / "20-old.conflist").write_text(text.replace("VALUE", value))
    confdir.publish(host.conf / CONFLIST, PLAIN, 0o644, confdir.installed_on(host.root))
    assert (host.conf / CONFLIST).read_bytes() == PLAIN


def test_migration_names_a_deeply_nested_file(host: Host) -> None:
    (host.conf / "20-old.conflist").write_text("[" * 100_000)
    assert cniconfig.previous_bridges(host.root) == set()
    with pytest.raises(ValueError, match=r"20-old\.conflist is not a valid"):
        cniconfig.refuse_new_pods(host.root, host.bin)


def test_chaining_skips_a_directory_and_does_not_wait_for_a_named_pipe(host: Host) -> None:
    store(host.conf / "20-old.conflist", network("old", "ptp"))
    (host.conf / "06-directory.conf").mkdir()
    os.mkfifo(host.conf / CHAINED)
    assert Chaining(host.conf, 0o644).reconcile()
    assert load(host.conf / CHAINED) == network("old", "ptp", "antrea")
    os.mkfifo(host.conf / "07-pipe.conf")
    assert not Chaining(host.conf, 0o644).reconcile()


def test_pruning_keeps_a_linked_plugin_and_removes_an_impossible_name(host: Host) -> None:
    (host.bin / "linked").symlink_to("/only/on/the/host")
    store(host.conf / CONFLIST, network("antrea", "antrea", "linked", "x" * 300))
    confdir.prune(host.conf / CONFLIST, confdir.installed_on(host.root))
    assert host.calls() == ["antrea", "linked"]


def test_conversion_to_a_list_overwrites_no_other_file(host: Host) -> None:
    store(host.conf / CONFLIST, MESHED)
    store(host.conf / "20-old.conf", {"cniVersion": "0.3.1", "name": "old", "type": "ptp"})
    store(host.conf / "20-old.conflist", other := network("other", "flannel"))
    confdir.remove(host.conf / CONFLIST, confdir.installed_on(host.root))
    assert host.calls() == ["ptp", "istio-cni"]
    assert load(host.conf / "20-old.conflist") == other


@pytest.mark.parametrize("name", [CONFLIST, OVERRIDE])
def test_entries_survive_a_withdrawal_while_the_runtime_is_unknown(host: Host, name: str) -> None:
    store(host.conf / name, MESHED)
    store(host.conf / "20-old.conflist", network("old", "ptp", "linkerd-cni"))
    confdir.withdraw(host.conf / CONFLIST, lambda _: False)
    confdir.publish(host.conf / CONFLIST, PLAIN, 0o644, lambda _: False)
    assert host.calls() == ["antrea", "istio-cni"]


@pytest.fixture
def full_disk(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only the deletion of Antrea's file makes room."""

    def replace(path: Path, content: bytes, mode: int) -> None:
        if any(host.conf.glob(f"{CONFLIST}*")):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        replace_file(path, content, mode)

    monkeypatch.setattr(confdir, "replace_file", replace)


@pytest.mark.usefixtures("full_disk")
def test_withdrawal_on_a_full_disk_keeps_the_entries(host: Host) -> None:
    store(host.conf / CONFLIST, MESHED)
    store(host.conf / OVERRIDE, network("antrea", "antrea", "linkerd-cni"))
    confdir.withdraw(host.conf / CONFLIST, lambda _: True)
    assert load(host.conf / f"{CONFLIST}.withdrawn") == MESHED


@pytest.mark.usefixtures("full_disk")
def test_uninstallation_on_a_full_disk_returns_the_entries(host: Host) -> None:
    store(host.conf / CONFLIST, MESHED)
    store(host.conf / "20-old.conflist", network("old", "ptp"))
    confdir.remove(host.conf / CONFLIST, confdir.installed_on(host.root))
    assert host.calls() == ["ptp", "istio-cni"]


@pytest.mark.usefixtures("full_disk")
def test_uninstallation_names_the_entries_that_it_cannot_return(host: Host) -> None:
    store(host.conf / CONFLIST, MESHED)
    store(host.conf / "20-old.conflist", network("old", "ptp"))
    (host.conf / f"{CONFLIST}.orig").touch()  # keeps the disk full
    with pytest.raises(OSError, match=r"20-old.conflist: No space left .* Pods that install istio-cni"):
        confdir.remove(host.conf / CONFLIST, confdir.installed_on(host.root))
    confdir.remove(host.conf / CONFLIST, confdir.installed_on(host.root))
    assert host.calls() == ["ptp"]

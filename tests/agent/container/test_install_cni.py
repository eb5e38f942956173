"""What the first container of an agent's Pod puts on the host."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from agent.container.clean_node import remove_files
from agent.container.install_cni import install_plugin
from agent.datapath.pipeline.cookies import ROUND_FILE
from tests.support.patience import stretched

ROOT = Path(__file__).parents[3]
CONFLIST = ROOT / "deploy/base/config/antrea-cni.conflist"


def install(host: Path, *options: str, **environment: str) -> subprocess.CompletedProcess[str]:
    command = [
        sys.executable, "-m", "agent.container.install_cni", "--host", str(host), "--conflist", str(CONFLIST),
        "--run-dir", str(host / "run"), "--plugins", str(host / "plugins"), *options,
    ]  # fmt: skip
    return subprocess.run(
        command, cwd=ROOT, capture_output=True, text=True, timeout=stretched(60),
        env={**os.environ, "SKIP_LOADING_KERNEL_MODULES": "1", **environment},
    )  # fmt: skip


@pytest.fixture
def host(tmp_path: Path) -> Path:
    plugins = tmp_path / "plugins"
    plugins.mkdir()
    for name in ("loopback", "portmap", "bandwidth"):
        (plugins / name).write_text(name)
    return tmp_path


def test_plugins_and_configuration_are_installed(host: Path) -> None:
    older = host / "etc/cni/net.d/10-antrea.conf"
    older.parent.mkdir(parents=True)
    older.write_text("{}")

    for _ in range(2):  # a Pod that is replaced installs again
        done = install(host, CONFIG_FILE_MODE="600")
        assert done.returncode == 0, done.stderr

    binaries = host / "opt/cni/bin"
    assert {path.name for path in binaries.iterdir()} == {
        "antrea", "antrea.d", "loopback", "portmap", "bandwidth",
    }  # fmt: skip
    assert (binaries / "portmap").stat().st_mode & 0o777 == 0o755
    configuration = host / "etc/cni/net.d/10-antrea.conflist"
    assert [p.name for p in configuration.parent.iterdir()] == [configuration.name]
    assert configuration.stat().st_mode & 0o777 == 0o600
    assert [plugin["type"] for plugin in json.loads(configuration.read_text())["plugins"]] == [
        "antrea", "portmap", "bandwidth",
    ]  # fmt: skip
    assert (host / "run").stat().st_mode & 0o777 == 0o750


def test_only_the_configuration_of_the_present_traffic_mode_stays(host: Path) -> None:
    configurations = host / "etc/cni/net.d"
    configurations.mkdir(parents=True)
    for options, other in ((("--chained",), "05-antrea.conflist"), ((), "10-antrea.conflist")):
        (configurations / "05-antrea.conflist").write_text("{}")
        assert install(host, *options).returncode == 0
        assert [path.name for path in configurations.iterdir()] == [other]


@pytest.mark.parametrize("rebooted", [True, False])
def test_a_configuration_that_is_left_to_the_agent_does_not_outlast_a_reboot(host: Path, rebooted) -> None:
    published = host / "etc/cni/net.d/10-antrea.conflist"
    for path in [published] if rebooted else [published, host / "run" / ROUND_FILE]:
        path.parent.mkdir(parents=True)
        path.write_text("{}")
    assert install(host, "--when-ready").returncode == 0
    assert (host / "run" / published.name).read_text() == CONFLIST.read_text()
    assert published.exists() != rebooted


def test_what_the_host_has_itself_is_left_out(host: Path) -> None:
    shutil.rmtree(host / "plugins")
    refused = install(host)
    assert refused.returncode == 1
    assert "SKIP_CNI_BINARIES" in refused.stderr
    assert not (host / "etc/cni/net.d/10-antrea.conflist").exists()

    assert install(host, SKIP_CNI_BINARIES="loopback, portmap,bandwidth").returncode == 0
    assert {path.name for path in (host / "opt/cni/bin").iterdir()} == {"antrea", "antrea.d"}


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to change the root directory")
def test_the_plugin_runs_where_there_is_nothing_but_the_kernel(host: Path) -> None:
    """No shell, no Python, no libraries: the host is what was installed, and /proc."""
    assert install(host).returncode == 0
    (host / "proc").mkdir()
    plugin = host / "opt/cni/bin/antrea"

    def run() -> tuple[int, dict[str, Any]]:
        inside = f"mount -t proc none {host}/proc && exec chroot {host} /opt/cni/bin/antrea"
        done = subprocess.run(
            ["unshare", "--mount", "--pid", "--fork", "sh", "-c", inside], input="{}",
            env={"PATH": os.environ["PATH"], "CNI_COMMAND": "VERSION"}, capture_output=True, text=True,
            timeout=stretched(60),
        )  # fmt: skip
        assert done.stderr == ""
        return done.returncode, json.loads(done.stdout)

    status, answer = run()
    assert (status, "1.0.0" in answer["supportedVersions"]) == (0, True)

    shutil.rmtree(plugin.with_name("antrea.d"))
    status, answer = run()
    assert (status, answer["code"], "antrea.d beside it" in answer["msg"]) == (1, 5, True)


def test_on_other_machines_a_shell_starts_the_plugin(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("platform.machine", lambda: "riscv64")
    install_plugin(tmp_path)
    command = [tmp_path / "antrea"]
    done = subprocess.run(
        command,
        input="{}",
        env={"CNI_COMMAND": "VERSION"},
        capture_output=True,
        text=True,
        timeout=stretched(60),
    )
    assert "1.0.0" in json.loads(done.stdout)["supportedVersions"]


def plugin_that_knows(*versions: str) -> str:
    answer = json.dumps({"cniVersion": versions[-1], "supportedVersions": versions})
    return f"#!/bin/sh\necho '{answer}'\n"


@pytest.mark.parametrize(
    ("present", "works"),
    [
        (plugin_that_knows("0.3.0", "1.0.0", "1.1.0"), True),  # newer than ours
        (plugin_that_knows("0.3.0"), True),  # older, and good enough for the configuration
        (plugin_that_knows("1.1.0"), False),  # which it cannot read
        ("#!/bin/sh\necho GLIBC_2.99 not found >&2; exit 1\n", True),  # may well run on the host itself
        ("#!/bin/sh\nkill -SEGV $$\n", False),
        ("half a fi", False),
    ],
)
def test_hosts_plugin_is_kept_and_reported_if_broken(host: Path, present: str, works: bool) -> None:
    path = host / "opt/cni/bin/portmap"
    path.parent.mkdir(parents=True)
    path.write_text(present)
    path.chmod(0o755)
    for _ in range(2):
        done = install(host)
        assert (done.returncode, path.read_text()) == (0, present), done.stderr
        assert ("upgrade or delete it" not in done.stdout) is works


def test_second_directory_gets_antrea_and_keeps_the_distributions_plugins(host: Path) -> None:
    (directory := host / "opt/cni/bin-extra-1").mkdir(parents=True)
    (directory / "portmap").write_text("portmap")  # from the same package as the image's
    (directory / "loopback").symlink_to("/only/on/the/host")
    (directory / "bandwidth").write_text("band")  # ours, after a power failure
    assert install(host).returncode == 0
    (host / "plugins/portmap").write_text("a newer image's")
    assert install(host).returncode == 0
    assert (directory / "antrea").exists()
    remove_files(host)
    assert {path.name for path in directory.iterdir()} == {"portmap", "loopback", "bandwidth"}
    assert [(directory / name).read_text() for name in ("portmap", "bandwidth")] == ["portmap", "bandwidth"]
    assert (directory / "loopback").is_symlink()


def test_plugins_of_an_earlier_image_are_replaced(host: Path) -> None:
    (host / "plugins/portmap").write_text(plugin_that_knows("0.3.0"))
    assert install(host).returncode == 0
    (host / "plugins/portmap").write_text("a newer image's")
    assert install(host).returncode == 0
    assert (host / "opt/cni/bin/portmap").read_text() == "a newer image's"


def test_a_file_mode_that_is_none_is_refused(host: Path) -> None:
    done = install(host, CONFIG_FILE_MODE="rw")
    assert done.returncode == 1
    assert done.stderr.startswith("install_cni: ")


def test_interrupted_runs_leave_nothing_and_their_plugins_are_upgraded(host: Path) -> None:
    binaries = host / "opt/cni/bin"
    (host / "plugins/bandwidth").unlink()  # stops the run after portmap
    assert install(host).returncode == 1
    (binaries / "antrea.d").rename(binaries / ".antrea.d.old")  # killed during the swap
    (binaries / ".antrea.d.partial").mkdir()
    (host / "plugins/portmap").write_text("a newer image's")
    assert install(host, SKIP_CNI_BINARIES="bandwidth").returncode == 0
    assert (binaries / "portmap").read_text() == "a newer image's"
    assert not list(binaries.glob(".*"))
    (binaries / ".antrea.d.partial").mkdir()
    remove_files(host)
    assert not list(binaries.glob(".*"))


def test_configuration_loses_its_byte_order_mark_and_must_be_json(host: Path) -> None:
    (edited := host / "edited").write_text(CONFLIST.read_text(), "utf-8-sig")
    assert install(host, "--conflist", str(edited)).returncode == 0
    edited.write_text("{,}")
    assert f"{edited} is not valid JSON" in install(host, "--conflist", str(edited)).stderr
    assert (host / "etc/cni/net.d/10-antrea.conflist").read_bytes() == CONFLIST.read_bytes()

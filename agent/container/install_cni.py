"""install_cni: the plugin and its configuration onto the host, the kernel's module, the run directory.

It runs in the Pod's first container, with the host's directories mounted below /host. The configuration goes
last: when it is there, the container runtime takes the node's network for ready.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import click

from agent.cni import plugin
from agent.container import bundle, hostplugins, launcher
from agent.container.files import CONFIGURATIONS, CONFLIST, replace_file

PLUGIN = "antrea"
BUNDLE = "antrea.d"
CHAINED = "05-antrea.conflist"  # of install_cni_chaining
OLDER = ("10-antrea.conf",)
OTHERS = ("loopback", "portmap", "bandwidth")
AGENT_RAN = "flow-round.json"  # in the run directory, which a reboot empties
RUN_MODE = 0o750
PROGRAM = "antrea-cni.pyc"  # in the bundle: the plugin proper


class InstallError(Exception):
    """Something is not installed; the text says what and why."""


def install_plugin(directory: Path) -> None:
    """Raises bundle.BundleError and OSError."""
    bundle.write(directory / BUNDLE, {PROGRAM: Path(plugin.__file__)})
    start = [*bundle.START, PROGRAM]
    script = f'#!/bin/sh\ncd "${{0%/*}}/{BUNDLE}" && exec ./{" ".join(start)}\n'
    replace_file(directory / PLUGIN, launcher.executable(BUNDLE, start) or script.encode(), 0o755)


def install_plugins(source: Path, directory: Path, skip: set[str], version: str) -> None:
    """Ours, and those of the CNI project that the configuration names. Raises hostplugins.MissingPlugin,
    bundle.BundleError and OSError."""
    memory = directory / BUNDLE / "installed.json"  # digests of what images have brought, by name
    try:
        before = json.loads(memory.read_bytes())
    except (FileNotFoundError, ValueError):
        before = {}
    others = [name for name in OTHERS if name not in skip]
    installed, remarks = hostplugins.install(others, source, directory, before, version)
    for remark in remarks:
        click.echo(remark)
    install_plugin(directory)
    replace_file(memory, json.dumps(installed).encode(), 0o644)


def load_module(name: str) -> str | None:
    """Load a kernel module unless it is there; why it cannot be, or None."""
    if Path("/sys/module", name).exists():
        return None
    modprobe = shutil.which("modprobe") or shutil.which("modprobe", path="/usr/sbin:/sbin")
    if modprobe is None:
        return "modprobe is not installed (package kmod)"
    done = subprocess.run([modprobe, name], capture_output=True, text=True, check=False)
    return None if done.returncode == 0 else done.stderr.strip() or f"modprobe ended with {done.returncode}"


def has_datapath() -> bool:
    """Built into the kernel, it is not in /sys/module, and modprobe knows of it only from /lib/modules."""
    from pyroute2 import GenericNetlinkSocket, NetlinkError
    from pyroute2.netlink import genlmsg

    try:
        with GenericNetlinkSocket() as netlink:
            netlink.bind("ovs_datapath", genlmsg)
    except (NetlinkError, OSError):
        return False
    return True


@click.command("install_cni", context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--host", default="/host", show_default=True, help="where the host's directories are mounted")
@click.option("--conflist", default="/etc/antrea/antrea-cni.conflist", show_default=True)
@click.option("--plugins", default="/usr/lib/cni", show_default=True, help="loopback, portmap and bandwidth")
@click.option("--chained", is_flag=True, help="leave the configuration to install_cni_chaining")
@click.option("--when-ready", is_flag=True, help="the agent installs the configuration once tunnels work")
@click.option("--run-dir", default="/var/run/antrea", show_default=True)
def command(host: str, conflist: str, plugins: str, chained: bool, when_ready: bool, run_dir: str) -> int:
    """Install the CNI plugin of Antrea and its configuration on this node.

    Plugins that the host has from elsewhere (loopback, portmap, bandwidth) stay if they work.

    Environment: SKIP_CNI_BINARIES names those that are never to be installed;
    CONFIG_FILE_MODE is the mode of the configuration (644); SKIP_LOADING_KERNEL_MODULES=1 leaves the kernel
    alone, for the userspace datapath.
    """
    try:
        _install(Path(host), None if chained else Path(conflist), Path(plugins), Path(run_dir), when_ready)
    except (InstallError, hostplugins.MissingPlugin, bundle.BundleError, OSError, ValueError) as error:
        click.echo(f"install_cni: {error}", err=True)
        return 1
    return 0


def file_mode() -> int:
    """Of configurations. Raises ValueError."""
    return int(os.environ.get("CONFIG_FILE_MODE") or "644", 8)


def cni_version(conflist: Path) -> str:
    """That a configuration is written in; empty if it does not say. Raises OSError and ValueError."""
    document = json.loads(conflist.read_bytes())
    return str(document.get("cniVersion") or "") if isinstance(document, dict) else ""


def _install(host: Path, conflist: Path | None, plugins: Path, run_dir: Path, when_ready: bool) -> None:
    skip = set(os.environ.get("SKIP_CNI_BINARIES", "").replace(",", " ").split())
    mode = file_mode()
    wanted = os.environ.get("SKIP_LOADING_KERNEL_MODULES") not in ("1", "true")
    if wanted and (problem := load_module("openvswitch")) is not None and not has_datapath():
        raise InstallError(
            f"the kernel module openvswitch cannot be loaded: {problem}. On a kernel without it set "
            "ovsDatapathType: netdev and SKIP_LOADING_KERNEL_MODULES=1"
        )
    binaries, configurations = host / "opt/cni/bin", host / CONFIGURATIONS
    binaries.mkdir(parents=True, exist_ok=True)
    configurations.mkdir(parents=True, exist_ok=True)
    install_plugins(plugins, binaries, skip, cni_version(conflist) if conflist else "")
    run_dir.mkdir(parents=True, exist_ok=True)
    run_dir.chmod(RUN_MODE)
    (run_dir / CONFLIST).unlink(missing_ok=True)
    target = (run_dir if when_ready else configurations) / CONFLIST
    if conflist is not None:
        replace_file(target, conflist.read_bytes(), mode)
    if when_ready and not (run_dir / AGENT_RAN).exists():
        (configurations / CONFLIST).unlink(missing_ok=True)  # of the time before a reboot
    # Runtimes take the first file by name: that of another traffic mode must not stay.
    for name in (*OLDER, CONFLIST if conflist is None else CHAINED):
        (configurations / name).unlink(missing_ok=True)
    click.echo(f"installed {binaries / PLUGIN}" + (f" and {target}" if conflist else ""))


def main() -> None:
    sys.exit(command(standalone_mode=False) or 0)


if __name__ == "__main__":
    main()

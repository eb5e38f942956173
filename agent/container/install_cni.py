"""install_cni: install the CNI plugin and configuration, load the kernel module, create the run directory.

It runs in the init container, with the host's directories mounted under /host. The configuration is written
last, because the container runtime then considers the Node's network ready.
"""

from __future__ import annotations

import errno
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import click

from agent.container import bundle, hostplugins, launcher
from agent.core.cni import confdir, plugin
from agent.core.cni.addons import PLUGIN as PLUGIN
from agent.host.files import CHAINED, CONFIGURATIONS, CONFLIST, bin_directories
from runtime import userfiles
from runtime.files import replace_file

BUNDLE = "antrea.d"
OLDER = ("10-antrea.conf",)
OTHERS = ("loopback", "portmap", "bandwidth")
AGENT_RAN = "flow-round.json"  # in the run directory, which a reboot empties
RUN_MODE = 0o750
PROGRAM = "antrea-cni.pyc"  # in the bundle: the plugin proper
_DIGESTS = "installed.json"  # in the bundle: the standard plugins that images installed
_REMEDIES: dict[int | None, str] = {
    errno.ENOSPC: ". Free some space on the Node.",
    errno.EROFS: ". The CNI directories must be writable on every Node "
    "(docs/get-started/install.md#cni-directories).",
}


class InstallError(Exception):
    """An installation step failed."""


def install_plugin(directory: Path) -> None:
    """Install the antrea plugin's bundle and launcher. Raises bundle.BundleError, OSError."""
    bundle.write(directory / BUNDLE, {PROGRAM: Path(plugin.__file__)}, keep=[_DIGESTS])
    start = [*bundle.START, PROGRAM]
    script = f'#!/bin/sh\ncd "${{0%/*}}/{BUNDLE}" && exec ./{" ".join(start)}\n'
    replace_file(directory / PLUGIN, launcher.executable(BUNDLE, start) or script.encode(), 0o755)


def install_plugins(source: Path, directory: Path, skip: set[str], version: str) -> None:
    """Install antrea and the standard CNI plugins. Raises MissingPlugin, BundleError, OSError."""
    install_plugin(directory)
    memory = directory / BUNDLE / _DIGESTS

    def record(digests: dict[str, str]) -> None:
        replace_file(memory, json.dumps(digests).encode(), 0o644)

    try:
        before = dict(json.loads(memory.read_bytes()))
    except (FileNotFoundError, ValueError, TypeError, RecursionError):
        before = {}
    others = [name for name in OTHERS if name not in skip]
    installed, remarks = hostplugins.install(others, source, directory, before, version, record)
    for remark in remarks:
        click.echo(remark)
    record(installed)


def load_module(name: str) -> str | None:
    """Load a kernel module if needed. Return an error message, or None on success."""
    if Path("/sys/module", name).exists():
        return None
    modprobe = shutil.which("modprobe") or shutil.which("modprobe", path="/usr/sbin:/sbin")
    if modprobe is None:
        return "modprobe is not installed (package kmod)"
    done = subprocess.run([modprobe, name], capture_output=True, text=True, check=False)
    return None if done.returncode == 0 else done.stderr.strip() or f"modprobe ended with {done.returncode}"


def has_datapath() -> bool:
    """Probe for the OVS kernel datapath over netlink. If built in, it is absent from /sys/module, and
    modprobe finds it only through /lib/modules.
    """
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

    Plugins that the host has from elsewhere (loopback, portmap, bandwidth) are kept.

    Environment: SKIP_CNI_BINARIES names those that are never to be installed;
    CONFIG_FILE_MODE is the mode of the configuration (644); SKIP_LOADING_KERNEL_MODULES=1 leaves the kernel
    alone, for the userspace datapath.
    """
    try:
        _install(Path(host), None if chained else Path(conflist), Path(plugins), Path(run_dir), when_ready)
    except (
        InstallError,
        hostplugins.MissingPlugin,
        bundle.BundleError,
        userfiles.UserFileError,
        OSError,
        ValueError,
    ) as error:
        remedy = _REMEDIES.get(error.errno, "") if isinstance(error, OSError) else ""
        click.echo(f"install_cni: {error}{remedy}", err=True)
        return 1
    return 0


def file_mode() -> int:
    """Return the mode for CNI configuration files. Raises ValueError."""
    return int(os.environ.get("CONFIG_FILE_MODE") or "644", 8)


def cni_version(conflist: Path) -> str:
    """Return a configuration's cniVersion, or an empty string. Raises OSError, ValueError."""
    try:
        document = json.loads(conflist.read_bytes())
    except (ValueError, RecursionError) as error:
        raise ValueError(
            f"{conflist} is not valid JSON ({error}): correct it in the ConfigMap antrea-config"
        ) from error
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
    (host / CONFIGURATIONS).mkdir(parents=True, exist_ok=True)
    for binaries in bin_directories(host):
        binaries.mkdir(parents=True, exist_ok=True)
        install_plugins(plugins, binaries, skip, cni_version(conflist) if conflist else "")
    run_dir.mkdir(parents=True, exist_ok=True)
    run_dir.chmod(RUN_MODE)
    target = install_configuration(host, conflist, run_dir, when_ready, mode)
    installed = ", ".join(str(directory / PLUGIN) for directory in bin_directories(host))
    click.echo(f"installed {installed}" + (f" and {target}" if conflist else ""))


def install_configuration(
    host: Path, conflist: Path | None, run_dir: Path, when_ready: bool, mode: int
) -> Path:
    """Publish or stage ``conflist``, which is None with chaining. Return its destination. Raises OSError."""
    configurations = host / CONFIGURATIONS
    (run_dir / CONFLIST).unlink(missing_ok=True)
    target = (run_dir if when_ready else configurations) / CONFLIST
    is_installed = confdir.installed_on(host)
    if conflist is not None:
        content = userfiles.read(conflist).encode()  # runtimes reject a BOM
        if when_ready:
            replace_file(target, content, mode)
        else:
            confdir.publish(target, content, mode, is_installed)
    # Runtimes use the first file by name, so remove those of other traffic modes.
    own, other = (CHAINED, CONFLIST) if conflist is None else (CONFLIST, CHAINED)
    for name in (*OLDER, other):
        confdir.remove(configurations / name, is_installed)
    confdir.prune(configurations / own, is_installed)
    if when_ready and not (run_dir / AGENT_RAN).exists():
        confdir.withdraw(configurations / CONFLIST, is_installed)  # left from before a reboot
    return target


def main() -> None:
    sys.exit(command(standalone_mode=False) or 0)


if __name__ == "__main__":
    main()

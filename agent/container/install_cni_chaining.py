"""install_cni_chaining: chain ``antrea`` after the primary CNI plugin (trafficEncapMode networkPolicyOnly).

The primary's configuration is not modified. A copy with ``antrea`` appended goes into a file that runtimes
read first (05-antrea.conflist, Antrea v2.7). ``--monitor`` updates the copy when the primary rewrites its
configuration. It keeps the entries that other programs append to the copy, and reverts other changes.
"""

from __future__ import annotations

import asyncio
import json
import sys
from pathlib import Path
from typing import Any

import click

from agent.container.install_cni import file_mode
from agent.core.cni import addons, confdir
from agent.core.cni.addons import PLUGIN
from agent.host.files import CHAINED, CONFLIST, OVERRIDE
from runtime import log, process
from runtime.tasks import Supervisor

logger = log.get("agent.container.cni")

LOOK_SECONDS = 1.0  # between polls of the directory, which has only a few small files


def chain(primary: Any) -> dict[str, Any]:
    """Return a conflist or single-plugin configuration with ``antrea`` appended. Raises ValueError."""
    network = addons.as_network(primary)
    others = [
        # In bridge mode, Azure's plugin attaches Pods to its own bridge (Antrea v2.7 also changes this).
        {**plugin, "mode": "transparent"} if plugin.get("mode") == "bridge" else plugin
        for plugin in network["plugins"]
        if plugin["type"] != PLUGIN
    ]
    if not others:
        raise ValueError("it names no plugin that could give pods their network")
    return {**network, "plugins": [*others, {"type": PLUGIN}]}


class Chaining:
    """Keeps the chained configuration in ``directory`` in sync with the primary plugin's."""

    def __init__(self, directory: Path, mode: int) -> None:
        self._directory, self._mode = directory, mode
        self._complaint = ""

    def reconcile(self) -> bool:
        """Update the chained configuration and return whether that succeeded. A problem is logged once and
        the old copy stays, because the primary's file may be half written or temporarily missing.
        """
        complaint = ""
        try:
            complaint = self._follow()
        except OSError as error:
            complaint = str(error)
        if complaint and complaint != self._complaint:
            logger.warning("The plugin %s cannot be chained yet: %s", PLUGIN, complaint)
        self._complaint = complaint
        return not complaint

    def _follow(self) -> str:
        """Write the chained configuration. Return a problem, or an empty string. Raises OSError."""
        primary = self._find_primary()
        if primary is None:
            return (
                f"{self._directory} has no configuration of another plugin, which networkPolicyOnly needs. "
                "Install one, or choose another trafficEncapMode"
            )
        if not primary.is_file():  # reading a named pipe would block
            return f"{primary} cannot be used: it is no regular file"
        try:
            wanted = json.dumps(chain(json.loads(primary.read_bytes())), indent=2).encode() + b"\n"
        except (ValueError, RecursionError) as error:
            return f"{primary} cannot be used: {error}"
        copy = self._directory / CHAINED
        if confdir.write(copy, wanted, self._mode):
            logger.info("Wrote %s with the plugins of %s, followed by %s", copy, primary.name, PLUGIN)
        if primary.name < CHAINED:
            return f"container runtimes read {primary} before {copy.name}. Give it a name that comes later"
        return ""

    def _find_primary(self) -> Path | None:
        """Return the first file that is neither Antrea's, nor Multus's, nor an installer's copy."""
        files = {path: confdir.read(path) for path in confdir.paths(self._directory)}
        for path, network in files.items():
            if path.name in (CHAINED, CONFLIST, OVERRIDE) or (network and addons.is_multus(network)):
                continue
            if network and path.name < CHAINED:
                later = (each for other, each in files.items() if other > path and other.name != CHAINED)
                is_copy = any(each and addons.is_copy(network, each) for each in later)
                if is_copy or PLUGIN in addons.types(network):
                    continue
            return path
        return None


@click.command("install_cni_chaining", context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--host", default="/host", show_default=True, help="where the host's directories are mounted")
@click.option("--monitor", is_flag=True, help="follow the other plugin's configuration until SIGTERM")
def command(host: str, monitor: bool) -> int:
    """Put the CNI plugin of Antrea behind the one that gives pods their network.

    Environment: CONFIG_FILE_MODE is the mode of the configuration (644).
    """
    log.setup()
    chaining = Chaining(Path(host) / "etc/cni/net.d", file_mode())
    if not monitor:
        return 0 if chaining.reconcile() else 1

    async def follow() -> None:
        while True:
            await asyncio.to_thread(chaining.reconcile)
            await asyncio.sleep(LOOK_SECONDS)

    async def serve(supervisor: Supervisor) -> None:
        supervisor.start("configuration", follow)

    return process.run("install_cni_chaining", serve)


def main() -> None:
    sys.exit(command(standalone_mode=False) or 0)


if __name__ == "__main__":
    main()

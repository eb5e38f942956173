"""install_cni_chaining: chain ``antrea`` after the primary CNI plugin (trafficEncapMode networkPolicyOnly).

The primary's configuration is not modified. A copy with ``antrea`` appended goes into a file that runtimes
read first (05-antrea.conflist, Antrea v2.7). ``--monitor`` updates the copy when the primary rewrites its
configuration, and reverts other changes to the copy.
"""

from __future__ import annotations

import asyncio
import json
import sys
from pathlib import Path
from typing import Any

import click

from agent.container.install_cni import CHAINED, PLUGIN, file_mode
from agent.host.files import CONFLIST
from runtime import log, process
from runtime.files import replace_file
from runtime.tasks import Supervisor

logger = log.get("agent.container.cni")

LOOK_SECONDS = 1.0  # between polls of the directory, which has only a few small files
_SUFFIXES = (".conf", ".conflist", ".json")  # those that container runtimes read


def chain(primary: Any) -> dict[str, Any]:
    """Return a conflist or single-plugin configuration with ``antrea`` appended. Raises ValueError."""
    if not isinstance(primary, dict):
        raise ValueError("it is no JSON object")
    if "plugins" in primary:
        whole, plugins = primary, primary["plugins"]
    else:  # the older single-plugin format
        whole = {key: primary[key] for key in ("cniVersion", "name") if key in primary}
        plugins = [{key: value for key, value in primary.items() if key not in whole}]
    if not isinstance(plugins, list) or not all(isinstance(one, dict) and one.get("type") for one in plugins):
        raise ValueError("it has something else than plugins with a type")
    others = [
        # In bridge mode, Azure's plugin attaches Pods to its own bridge (Antrea v2.7 also changes this).
        {**plugin, "mode": "transparent"} if plugin.get("mode") == "bridge" else plugin
        for plugin in plugins
        if plugin["type"] != PLUGIN
    ]
    if not others:
        raise ValueError("it names no plugin that could give pods their network")
    return {**whole, "plugins": [*others, {"type": PLUGIN}]}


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
        # Without Antrea runtimes would take the first by name.
        primary = min(
            (
                path
                for path in self._directory.iterdir()
                if path.suffix in _SUFFIXES and path.name not in (CHAINED, CONFLIST)
            ),
            default=None,
        )
        if primary is None:
            return (
                f"{self._directory} has no configuration of another plugin, which networkPolicyOnly needs. "
                "Install one, or choose another trafficEncapMode"
            )
        try:
            wanted = json.dumps(chain(json.loads(primary.read_bytes())), indent=2).encode() + b"\n"
        except (ValueError, RecursionError) as error:
            return f"{primary} cannot be used: {error}"
        copy = self._directory / CHAINED
        if not copy.exists() or copy.read_bytes() != wanted:
            replace_file(copy, wanted, self._mode)
            logger.info("Wrote %s with the plugins of %s, followed by %s", copy, primary.name, PLUGIN)
        if primary.name < CHAINED:
            return f"container runtimes read {primary} before {copy.name}. Give it a name that comes later"
        return ""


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

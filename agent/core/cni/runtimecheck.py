"""Check that the container runtime will call Antrea's plugin, and that new Pods can be recorded."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

from agent.core.cni import addons, confdir
from agent.core.cni.callchain import CallChain
from agent.host.containerruntime import CNIDirectories, ContainerRuntime, RuntimeQueryError
from agent.host.files import SUFFIXES, resolve_in_root
from apis.antrea.agentinfos import AgentCondition
from apis.cni import network_problem
from runtime import log, userfiles

logger = log.get(__name__)

CONDITION = AgentCondition.CNI_PLUGIN
PERIOD = 5.0  # seconds
_UNREADABLE = "an unreadable configuration"


def configurations(root: Path, directory: str, strict: bool = False) -> Iterator[tuple[str, list[str]]]:
    """Yield the name and the plugins of each CNI configuration, in the order in which runtimes read them.

    With ``strict``, a file with a BOM or in UTF-16 is unreadable, as it is for the runtimes.
    """
    for entry in sorted(resolve_in_root(root, directory).glob("*")):
        if entry.suffix not in SUFFIXES:
            continue
        try:
            if not (path := resolve_in_root(root, f"{directory}/{entry.name}")).is_file():
                continue
            document = json.loads(userfiles.read(path))
            if strict:
                json.loads(path.read_text("utf-8", "replace"))
            plugins = [each["type"] or "an unnamed plugin" for each in document.get("plugins", [document])]
        except (
            userfiles.UserFileError,
            OSError,
            ValueError,
            LookupError,
            TypeError,
            AttributeError,
            RecursionError,
        ):
            plugins = []
        yield entry.name, [str(name)[:60] for name in plugins] or [_UNREADABLE]


def diagnose(runtime: ContainerRuntime, directories: CNIDirectories, withheld: str | None = None) -> str:
    """Return the cause and remedy if new Pods would not start with Antrea, or an empty string.

    ``withheld`` is the agent's reason, if any, not to publish its configuration.
    Raises OSError, or ValueError if a file changes during the check or Multus's default network is unknown.
    """
    root, conf_dir, bin_dirs = runtime.root, directories.conf_dir, directories.bin_dirs
    is_installed = partial(_is_installed, root, bin_dirs)
    if not is_installed("antrea"):
        return (
            f"{runtime.name} looks for CNI plugins in {', '.join(bin_dirs)}, where antrea is not installed. "
            f"Run antctl install --cni-bin-dir auto, or set the Helm value cni.hostBinPath to {bin_dirs[0]}. "
            "If that is set already, restart the agent's Pod."
        )
    found = list(configurations(root, conf_dir, strict=True))
    if found and (
        found[0][1] == [_UNREADABLE] or not confdir.read(resolve_in_root(root, f"{conf_dir}/{found[0][0]}"))
    ):
        return (
            f"{conf_dir}/{found[0][0]}, which {runtime.name} reads first, is not a valid CNI configuration. "
            "Remove it, or correct it and save it as JSON in UTF-8 without a byte order mark."
        )
    if not any("antrea" in plugins for _, plugins in found):
        if _is_full(resolve_in_root(root, conf_dir)):
            return f"The file system of {conf_dir} is full, so it has no CNI configuration. Free some space."
        return withheld or (
            f"{runtime.name} reads CNI configurations from {conf_dir}, which has none for Antrea. "
            f"Run antctl install --cni-conf-dir auto, or set the Helm value cni.hostConfPath to {conf_dir}. "
            "If that is set already, see the logs of the agent's Pod, and restart it."
        )
    chain = CallChain(root, conf_dir, [name for name, _ in found])
    if problem := chain.problem(runtime.name, is_installed):
        return problem
    for path, network in chain.steps:
        if "antrea" in addons.types(network) and (problem := network_problem(network)):
            return (
                f"{path} {problem}. Correct it in the ConfigMap antrea-config, or with chaining in "
                "the primary plugin's file, and restart the agent's Pod."
            )
        if missing := [each for each in addons.types(network) if not is_installed(each)]:
            return (
                f"{path} needs the plugin {missing[0]:.60}, which is not in {', '.join(bin_dirs)}. "
                "Install it there, or remove its entry. For portmap or bandwidth, restart the agent's Pod."
            )
    return ""


def _is_installed(root: Path, bin_dirs: Sequence[str], plugin: str) -> bool:
    return any(resolve_in_root(root, f"{path}/{plugin}").is_file() for path in bin_dirs)


def _is_full(directory: Path) -> bool:
    if not directory.exists():
        return False
    usage = os.statvfs(directory)  # a total of 0 means that there is no limit
    return usage.f_blocks > usage.f_bfree == 0 or usage.f_files > usage.f_ffree == 0


class RuntimeCheck:
    """Provides the AntreaAgentInfo condition CNIPluginReady.

    Without a known ``runtime``, the condition exists only while the disk is full.
    """

    def __init__(self, runtime: ContainerRuntime | None, run_dir: Path) -> None:
        self._runtime = runtime
        self._run_dir = run_dir
        self._cached: tuple[int, CNIDirectories] | None = None
        unchecked = {"status": "Unknown", "message": "The CNI directories have not been checked yet."}
        self._state = unchecked if runtime else {}

    def condition(self) -> dict[str, str]:
        return {"type": CONDITION, **self._state} if self._state else {}

    async def run(self, withheld: Callable[[], str | None] = lambda: None) -> None:
        while True:
            await asyncio.to_thread(self.check, withheld())
            await asyncio.sleep(PERIOD)

    def check(self, withheld: str | None = None) -> None:
        """Update the condition. Blocks."""
        runtime = self._runtime
        state = {"status": "True"} if runtime else {}
        try:
            if _is_full(self._run_dir):
                problem = (
                    f"The file system of {self._run_dir} is full, so the agent cannot store the addresses "
                    "of new Pods or changes of policies. Free some space."
                )
                state = {"status": "False", "reason": "DiskFull", "message": problem}
            elif runtime and (problem := diagnose(runtime, self._directories(runtime), withheld)):
                state = {"status": "False", "reason": "PluginNotUsed", "message": problem}
        except (RuntimeQueryError, OSError, ValueError) as error:
            message = f"Cannot check the CNI directories: {error}"
            state = {"status": "True", "reason": "NotChecked", "message": message}
        if state != self._state:
            success = f"{runtime.name} uses Antrea's CNI plugin" if runtime else "The disk has space again"
            logger.info("%s", state.get("message", success))
        self._state = state

    def is_installed(self, plugin: str) -> bool:
        """Return whether the runtime is known to find a plugin. Blocks."""
        try:
            runtime = self._runtime
            return bool(runtime and _is_installed(runtime.root, self._directories(runtime).bin_dirs, plugin))
        except (RuntimeQueryError, OSError, ValueError):
            return False

    def _directories(self, runtime: ContainerRuntime) -> CNIDirectories:
        """Query the runtime once after each of its starts, when it creates its socket."""
        started = resolve_in_root(runtime.root, runtime.socket_path).stat().st_ctime_ns
        if self._cached is None or self._cached[0] != started:
            self._cached = started, runtime.cni_directories()
        return self._cached[1]

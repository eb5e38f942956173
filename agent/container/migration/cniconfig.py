"""Choose which CNI configuration the container runtime uses. It takes the first file by name.

Functions raise OSError, and ValueError for an invalid configuration.
"""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path

from agent.container import hostplugins
from agent.container.install_cni import CHAINED
from agent.container.migration.plugins import DEFAULT_BRIDGE
from agent.core.cni.runtimecheck import configurations
from agent.host.files import CONFIGURATIONS, CONFLIST, bin_directories, resolve_in_root
from runtime import userfiles
from runtime.files import replace_file

OVERRIDE = "00-antrea-migration.conflist"
SAVED = ".antrea-saved"  # the suffix of the previous plugin's files, with which runtimes ignore them
_SUFFIXES = (".conf", ".conflist", ".json")


def refuse_new_pods(host: Path, plugins: Path = Path("/usr/lib/cni")) -> None:
    """Make every CNI ADD fail, while DEL still reaches the plugins that set the Pods up.

    The configuration in use gets portmap as its first plugin, where it has no interface to work on.
    """
    override = host / CONFIGURATIONS / OVERRIDE
    if override.is_file() and not override.is_symlink():
        return
    network = {"cniVersion": "0.3.1", "name": "antrea-migration", "plugins": []}
    if current := next((path for path in _configurations(host) if path.is_file()), None):
        try:
            document = json.loads(userfiles.read(current))
            network |= document if "plugins" in document else {**document, "plugins": [document]}
            network["plugins"] = list(network["plugins"])
        except (ValueError, TypeError, userfiles.UserFileError) as error:
            raise ValueError(f"{current.name} is not a valid CNI configuration ({error})") from error
    for directory in bin_directories(host):
        hostplugins.install(["portmap"], plugins, directory, {}, "")
    refusing = network | {"plugins": [{"type": "portmap"}, *network["plugins"]]}
    replace_file(override, json.dumps(refusing).encode(), 0o600)


def use_antrea(host: Path) -> None:
    """Put Antrea's configuration first. While the agent withdraws it, containerd uses no other either."""
    link = host / CONFIGURATIONS / f".{OVERRIDE}.new"
    link.unlink(missing_ok=True)
    link.symlink_to(CONFLIST)
    link.replace(link.with_name(OVERRIDE))


def remove_override(host: Path) -> None:
    (host / CONFIGURATIONS / OVERRIDE).unlink(missing_ok=True)


def disable_others(host: Path) -> None:
    for path in _configurations(host):
        if path.name not in (OVERRIDE, CONFLIST, CHAINED):
            path.replace(path.with_name(path.name + SAVED))


def restore_others(host: Path) -> None:
    """Undo ``disable_others``. A file that its plugin has written again in the meantime is kept."""
    for saved in (host / CONFIGURATIONS).glob(f"*{SAVED}"):
        if (original := saved.with_suffix("")).exists():
            saved.unlink()
        else:
            saved.replace(original)


def previous_bridges(host: Path, directory: str = CONFIGURATIONS) -> set[str]:
    """Return the Linux bridges of the configuration in use, and Flannel's, which runs beside the agent."""
    names = [name for name, _ in configurations(host, directory) if name != OVERRIDE]
    bridges = set()
    for name in names:
        with suppress(OSError, LookupError, ValueError, TypeError, AttributeError, userfiles.UserFileError):
            document = json.loads(userfiles.read(resolve_in_root(host, f"{directory}/{name}")))
            for plugin in document.get("plugins", [document]):
                if plugin["type"] == "flannel":
                    bridges.add(str(plugin.get("delegate", {}).get("bridge") or DEFAULT_BRIDGE))
                elif plugin["type"] == "bridge" and name == names[0]:
                    bridges.add(str(plugin.get("bridge") or DEFAULT_BRIDGE))
    return bridges


def _configurations(host: Path) -> list[Path]:
    return sorted(path for path in (host / CONFIGURATIONS).iterdir() if path.suffix in _SUFFIXES)

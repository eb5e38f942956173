"""Choose which CNI configuration the container runtime uses. It takes the first file by name.

The entries that other programs have appended move with each change, so that new Pods stay in their mesh.
Functions raise OSError, and ValueError for an invalid configuration.
"""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path

from agent.container import hostplugins
from agent.container.migration.plugins import DEFAULT_BRIDGE
from agent.core.cni import addons, confdir
from agent.core.cni.runtimecheck import configurations
from agent.host.files import CHAINED, CONFIGURATIONS, CONFLIST, bin_directories, resolve_in_root
from agent.host.files import OVERRIDE as OVERRIDE
from runtime import userfiles
from runtime.files import replace_file

SAVED = ".antrea-saved"  # the suffix of the previous plugin's files, with which runtimes ignore them


def refuse_new_pods(host: Path, plugins: Path = Path("/usr/lib/cni")) -> None:
    """Make every CNI ADD fail, while DEL still reaches the plugins that set the Pods up.

    The configuration in use gets portmap as its first plugin, where it has no interface to work on.
    """
    override = host / CONFIGURATIONS / OVERRIDE
    if (present := confdir.read(override)) and addons.refuses_pods(present):
        return
    network = {"cniVersion": "0.3.1", "name": "antrea-migration", "plugins": []}
    if current := next((path for path in confdir.paths(override.parent) if path.is_file()), None):
        try:
            document = json.loads(userfiles.read(current))
            network |= document if "plugins" in document else {**document, "plugins": [document]}
            network["plugins"] = list(network["plugins"])
        except (ValueError, TypeError, RecursionError, userfiles.UserFileError) as error:
            raise ValueError(f"{current.name} is not a valid CNI configuration ({error})") from error
    for directory in bin_directories(host):
        hostplugins.install(["portmap"], plugins, directory, {}, "")
    refusing = network | {"plugins": [{"type": "portmap"}, *network["plugins"]]}
    replace_file(override, json.dumps(refusing).encode(), 0o600)


def uses_antrea(host: Path) -> bool:
    """Return whether ``use_antrea`` is in effect, also if an installer has turned its link into a file."""
    override = host / CONFIGURATIONS / OVERRIDE
    network = confdir.read(override)
    return override.is_symlink() or (network is not None and not addons.refuses_pods(network))


def use_antrea(host: Path) -> None:
    """Put Antrea's configuration first. While the agent withdraws it, containerd uses no other either."""
    _inherit_add_ons(host)
    confdir.link_override(host / CONFIGURATIONS, confdir.installed_on(host))


def remove_override(host: Path) -> None:
    """Let the runtime use the next configuration, which gets the override's add-ons."""
    directory = host / CONFIGURATIONS
    networks = confdir.networks(directory)
    overrides = [path for path, each in networks.items() if path.name == OVERRIDE or _is_refusing_copy(each)]
    heir = next((path for path in networks if path not in overrides), directory / CONFLIST)
    entries = [
        entry for path in overrides if not path.is_symlink() for entry in addons.appended(networks[path])
    ]
    if entries:
        confdir.carry(entries, heir, confdir.installed_on(host), overwrite=True)
    for path in (*overrides, directory / OVERRIDE):
        path.unlink(missing_ok=True)


def disable_others(host: Path) -> None:
    """Hide all files but Antrea's and the copies of it. Antrea's file gets the previous plugin's add-ons."""
    _inherit_add_ons(host)
    for path in confdir.paths(host / CONFIGURATIONS):
        if not _is_antreas(path):
            path.replace(path.with_name(path.name + SAVED))


def restore_others(host: Path) -> None:
    """Undo ``disable_others``. A file that its plugin has written again stays, and gets its add-ons."""
    for saved in (host / CONFIGURATIONS).glob(f"*{SAVED}"):
        original, network = saved.with_suffix(""), confdir.read(saved)
        if not original.exists():
            saved.replace(original)
        if network and confdir.read(original):
            confdir.carry(addons.add_ons(network), original, confdir.installed_on(host))
        saved.unlink(missing_ok=True)


def _inherit_add_ons(host: Path) -> None:
    """Give Antrea's file the add-ons of the previous plugin's, which is the first of the others."""
    for path, network in confdir.networks(host / CONFIGURATIONS).items():
        if not _is_antreas(path) and not addons.is_multus(network):
            confdir.carry(addons.add_ons(network), path.with_name(CONFLIST), confdir.installed_on(host))
            return


def _is_refusing_copy(network: addons.Network) -> bool:
    """Return whether an installer has copied the result of ``refuse_new_pods``, and appended its entry."""
    return network["plugins"][0] == {"type": "portmap"} and bool(addons.add_ons(network))


def _is_antreas(path: Path) -> bool:
    network = confdir.read(path)
    is_copy = network is not None and addons.types(network)[0] == addons.PLUGIN
    return is_copy or path.name in (OVERRIDE, CONFLIST, CHAINED)


def previous_bridges(host: Path, directory: str = CONFIGURATIONS) -> set[str]:
    """Return the Linux bridges of the configuration in use, and Flannel's, which runs beside the agent."""
    names = [name for name, _ in configurations(host, directory) if name != OVERRIDE]
    bridges = set()
    for name in names:
        with suppress(OSError, AttributeError):
            network = confdir.read(resolve_in_root(host, f"{directory}/{name}"))
            for plugin in network["plugins"] if network else ():
                if plugin["type"] == "flannel":
                    bridges.add(str(plugin.get("delegate", {}).get("bridge") or DEFAULT_BRIDGE))
                elif plugin["type"] == "bridge" and name == names[0]:
                    bridges.add(str(plugin.get("bridge") or DEFAULT_BRIDGE))
    return bridges

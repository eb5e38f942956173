"""Change the CNI configuration directory without losing the entries that other programs have written.

Runtimes use the first file by name, so add-ons move with that role. An installer that is uninstalled may not
know of a moved entry, but it deletes its plugin. So an entry moves only while its plugin is installed.
Functions raise OSError.
"""

from __future__ import annotations

import json
import os
import stat
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from agent.core.cni import addons
from agent.core.cni.addons import MESHES, PLUGIN, Entry, Network
from agent.host.files import CHAINED, CONFLIST, OVERRIDE, SUFFIXES, bin_directories
from runtime import userfiles
from runtime.files import replace_file

IsInstalled = Callable[[str], bool]  # takes the name of a plugin


def installed_on(host: Path) -> IsInstalled:
    """A link counts as a plugin, because its target may be outside the directories that are mounted."""
    return lambda plugin: any(os.path.lexists(directory / plugin) for directory in bin_directories(host))


def parse(text: str | bytes) -> Network | None:
    try:
        return addons.as_network(json.loads(text))
    except (ValueError, RecursionError):
        return None


def read(path: Path) -> Network | None:
    """Return a file's configuration, or None if it is missing or invalid."""
    try:
        return parse(userfiles.read(path)) if path.is_file() else None
    except userfiles.UserFileError:
        return None


def paths(directory: Path) -> list[Path]:
    """Return the configuration files, in the order in which runtimes read them."""
    return sorted(path for path in directory.glob("*") if path.suffix in SUFFIXES and not path.is_dir())


def networks(directory: Path) -> dict[Path, Network]:
    """Return the valid configurations that can give Pods a network, in order."""
    found = ((path, read(path)) for path in paths(directory))
    return {path: network for path, network in found if network and addons.types(network) != ["loopback"]}


def write(path: Path, content: bytes, mode: int, current: Network | None = None) -> bool:
    """Write one of Antrea's files with its add-ons, or those of ``current``. Return whether it changed."""
    present, source = read(path), parse(content)
    merged = addons.merge(source, present or current) if source else None
    if merged != source:
        content = _encode(merged)
    with suppress(FileNotFoundError):
        before = path.read_bytes() if path.is_file() else b""  # reading a named pipe would block
        # An unchanged file needs no free space, and wakes no installer. Runtimes reject a byte order mark.
        if before == content or (present and merged is present and before.lstrip().startswith(b"{")):
            if stat.S_IMODE(path.stat().st_mode) != mode:
                with suppress(PermissionError):  # some file systems refuse every chmod
                    path.chmod(mode)
            return False
    replace_file(path, content, mode)
    return True


def carry(entries: Iterable[Entry], path: Path, is_installed: IsInstalled, overwrite: bool = False) -> None:
    """Add the installed add-ons that a file lacks, and remove those that are not installed.

    With ``overwrite``, they replace the file's own versions. A missing file gets them when it is published.
    """
    if (network := read(path)) is None:
        path = _withdrawn(path)
        network = read(path) or {"plugins": [{"type": PLUGIN}]}
    new = {entry["type"]: entry for entry in entries if is_installed(entry["type"])}
    is_ours = PLUGIN in addons.types(network)  # in another plugin's file, an unknown entry may be its own
    stale = [
        entry
        for entry in addons.appended(network)
        if (is_ours or entry["type"] in MESHES) and not is_installed(entry["type"])
    ]
    plugins = [new.get(each["type"], each) if overwrite else each for each in network["plugins"]]
    plugins += [entry for name, entry in new.items() if name not in addons.types(network)]
    if (plugins := [entry for entry in plugins if entry not in stale]) != network["plugins"]:
        target = path.with_suffix(".conflist") if path.suffix in SUFFIXES else path  # others have one plugin
        network |= {"plugins": plugins}
        if target != path and os.path.lexists(target) and read(target) != network:
            target = path.with_name(f"{path.name}.conflist")  # the usual name belongs to another file
        mode = stat.S_IMODE(path.stat().st_mode) if path.exists() else 0o600
        replace_file(target, _encode(network), mode)
        if target != path:
            path.unlink()


def prune(path: Path, is_installed: IsInstalled) -> None:
    """Remove the add-ons that are not installed, because a missing plugin stops all new Pods."""
    carry((), path, is_installed)


def publish(path: Path, content: bytes, mode: int, is_installed: IsInstalled) -> None:
    """Write Antrea's file, with its add-ons from before a withdrawal, and the meshes that it displaces."""
    is_installed = _or_listed(path, is_installed)
    _restore_link(path, is_installed)
    if read(path) is None:
        displaced = next(
            (each for each in networks(path.parent).values() if not addons.is_multus(each)), None
        )
        entries = addons.add_ons(displaced) if displaced else []
        carry((entry for entry in entries if entry["type"] in MESHES), path, is_installed)
    write(path, content, mode, read(_withdrawn(path)))
    _withdrawn(path).unlink(missing_ok=True)


def withdraw(path: Path, is_installed: IsInstalled) -> bool:
    """Hide Antrea's file from the runtimes until ``publish``. Return whether it existed."""
    existed = path.exists()
    with suppress(OSError):  # a full disk must not keep the Node ready
        _restore_link(path, _or_listed(path, is_installed))
    with suppress(OSError):
        if (network := read(path)) and network != addons.without_add_ons(network):
            path.replace(_withdrawn(path))
    path.unlink(missing_ok=True)
    return existed


def remove(path: Path, is_installed: IsInstalled) -> None:
    """Delete one of Antrea's files and its copies. The next configuration gets its add-ons."""
    network = read(path) or read(_withdrawn(path))
    if network:
        others = {each: found for each, found in networks(path.parent).items() if each != path}
        for each, found in others.items():
            is_copy = PLUGIN in addons.types(found) and addons.is_copy(found, network)
            if is_copy and each.name < path.name and each.name not in (OVERRIDE, CHAINED, CONFLIST):
                each.unlink()
        heirs = (
            each
            for each, found in others.items()
            if each.exists() and each.name != OVERRIDE and not addons.is_multus(found)
        )
        if heir := next(heirs, None):
            _hand_over(path, addons.appended(network), heir, is_installed)
    _delete(path)


def _hand_over(path: Path, entries: list[Entry], heir: Path, is_installed: IsInstalled) -> None:
    try:
        carry(entries, heir, is_installed, overwrite=True)
    except OSError:
        _delete(path)  # this may make room on a full disk, and lets a repeated uninstallation finish
        try:
            carry(entries, heir, is_installed, overwrite=True)
        except OSError as error:
            names = ", ".join(entry["type"] for entry in entries) or "its plugins"
            raise OSError(
                f"cannot write {heir}: {error.strerror}. Correct that, and restart the Pods that install "
                f"{names}, which new Pods would miss"
            ) from error


def _delete(path: Path) -> None:
    path.unlink(missing_ok=True)
    _withdrawn(path).unlink(missing_ok=True)


def link_override(directory: Path, is_installed: IsInstalled) -> None:
    """Make a migration's override a symbolic link to Antrea's file, which gets the override's add-ons."""
    override = directory / OVERRIDE
    if not override.is_symlink() and (network := read(override)):
        carry(addons.appended(network), directory / CONFLIST, is_installed, overwrite=True)
    link = directory / f".{OVERRIDE}.new"
    link.unlink(missing_ok=True)
    link.symlink_to(CONFLIST)
    link.replace(override)


def _restore_link(path: Path, is_installed: IsInstalled) -> None:
    """An installer's rename turns the link into a copy, which would hide changes of Antrea's file."""
    override = path.with_name(OVERRIDE)
    if not override.is_symlink() and (network := read(override)) and not addons.refuses_pods(network):
        link_override(path.parent, is_installed)


def _or_listed(path: Path, is_installed: IsInstalled) -> IsInstalled:
    """If not even Antrea's plugin is found, the directories are unknown, so the listed entries stay."""
    if is_installed(PLUGIN):
        return is_installed
    own = map(read, (path, _withdrawn(path), path.with_name(OVERRIDE)))
    return {name for network in own if network for name in addons.types(network)}.__contains__


def _withdrawn(path: Path) -> Path:
    return path.with_name(f"{path.name}.withdrawn")


def _encode(network: Network | None) -> bytes:
    return json.dumps(network, indent=2).encode() + b"\n"

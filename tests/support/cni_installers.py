"""Models of the programs that write CNI configurations, and of the runtime that reads them.

They use none of the product's code.
"""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any


class Host:
    """A Node's CNI directories."""

    def __init__(self, root: Path) -> None:
        self.root, self.conf, self.bin = root, root / "etc/cni/net.d", root / "opt/cni/bin"
        self.conf.mkdir(parents=True)
        self.bin.mkdir(parents=True)
        for name in ("antrea", "bandwidth", "egress-cni", "flannel", "multus", "portmap", "ptp", "tuning"):
            (self.bin / name).touch()

    def files(self) -> list[Path]:
        return sorted(
            each for each in self.conf.iterdir() if each.suffix in (".conf", ".conflist") and each.exists()
        )

    def snapshot(self) -> dict[str, tuple[int, bytes]]:
        return {each.name: (each.lstat().st_ino, each.read_bytes()) for each in self.files()}

    def entries(self) -> list[dict[str, Any]]:
        """Return the entries that the runtime calls for a new Pod, with Multus's delegate in its place."""
        called = []
        for entry in load(self.files()[0])["plugins"] if self.files() else ():
            if entry["type"] != "multus":
                called.append(entry)
            elif "delegates" in entry:
                called += entry["delegates"][0]["plugins"]
            elif (path := self.conf / Path(entry["clusterNetwork"]).name).exists():
                called += load(path)["plugins"]
        return called

    def calls(self) -> list[str]:
        return [entry["type"] for entry in self.entries()]


def load(path: Path) -> dict[str, Any]:
    document = json.loads(path.read_text())
    if "plugins" in document:
        return document
    return {key: document.pop(key) for key in ("cniVersion", "name")} | {"plugins": [document]}


def store(path: Path, document: dict[str, Any]) -> None:
    """Write through a rename, which turns a symbolic link into a file."""
    (temporary := path.with_name("temporary")).write_text(json.dumps(document, sort_keys=True))
    temporary.replace(path)


def network(name: str, *plugins: str, **first: Any) -> dict[str, Any]:
    entries = [{"type": plugins[0], **first}, *({"type": each} for each in plugins[1:])]
    return {"cniVersion": "0.3.1", "name": name, "plugins": entries}


class Installer(ABC):
    """``start`` also stands for a restart or an upgrade, and ``watch`` for a reaction to changed files."""

    plugin = ""

    def __init__(self, host: Host) -> None:
        self.host, self.is_running, self.version = host, False, 0

    @property
    def entry(self) -> dict[str, Any]:
        return {"type": self.plugin, "version": self.version}

    def start(self) -> None:
        self.is_running = True
        self.version += 1
        (self.host.bin / self.plugin).touch()
        self.watch()

    @abstractmethod
    def watch(self) -> None:
        """React to the current files, as the running program does."""

    def uninstall(self) -> None:
        self.is_running = False
        (self.host.bin / self.plugin).unlink(missing_ok=True)

    def edited(self, path: Path, *entries: dict[str, Any]) -> dict[str, Any]:
        document = load(path)
        others = [each for each in document["plugins"] if each["type"] != self.plugin]
        return document | {"plugins": [*others, *entries]}

    def edit(self, path: Path, *entries: dict[str, Any]) -> Path:
        document = self.edited(path, *entries)
        store(target := path.with_suffix(".conflist"), document)
        if target != path:
            path.unlink()
        return target


class Istio(Installer):
    """Keeps to the file that was first at its start, and waits while that file is missing."""

    plugin = "istio-cni"
    path: Path | None = None

    def start(self) -> None:
        self.path = None
        super().start()

    def watch(self) -> None:
        self.path = self.path or next(iter(self.host.files()), None)
        if self.path and self.path.exists() and self.entry not in load(self.path)["plugins"]:
            self.path = self.edit(self.path, self.entry)

    def uninstall(self) -> None:
        if self.path and self.path.exists():
            self.edit(self.path)
        super().uninstall()


class CopyingIstio(Istio):
    """Writes a copy of that file instead."""

    def watch(self) -> None:
        copy = self.host.conf / "02-istio-cni.conflist"
        if self.path is None:
            self.path = next((each for each in self.host.files() if each != copy), None)
            copy.unlink(missing_ok=True)
        if self.path and self.path.exists() and not copy.exists():
            store(copy, self.edited(self.path, self.entry))

    def uninstall(self) -> None:
        (self.host.conf / "02-istio-cni.conflist").unlink(missing_ok=True)
        Installer.uninstall(self)


class Linkerd(Installer):
    """Puts its entry at the end of every file."""

    plugin = "linkerd-cni"

    def watch(self) -> None:
        for path in self.host.files():
            if path.is_symlink() or load(path)["plugins"][-1] != self.entry:
                self.edit(path, self.entry)

    def uninstall(self) -> None:
        for path in self.host.files():
            if not path.is_symlink():
                self.edit(path)
        super().uninstall()


class Multus(Installer):
    """Delegates to the first other file at its start: by its path, or with a copy if it is thin."""

    plugin = "multus"
    is_thin = False

    def start(self) -> None:
        self.uninstall()
        super().start()

    def watch(self) -> None:
        if (files := self.host.files()) and not any(self.host.conf.glob("00-multus.*")):
            thick = {"clusterNetwork": f"/host/etc/cni/net.d/{files[0].name}"}
            settings = {"delegates": [load(files[0])]} if self.is_thin else thick
            document = {"cniVersion": "0.3.1", "name": "multus-cni-network", "type": "multus"}
            store(self.host.conf / "00-multus.conf", document | settings)

    def uninstall(self) -> None:
        self.is_running = False
        for path in self.host.conf.glob("00-multus.*"):
            path.unlink()


class ThinMultus(Multus):
    is_thin = True

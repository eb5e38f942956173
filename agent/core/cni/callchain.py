"""Resolve the plugins that a container runtime calls, through Multus too, and find faults in that chain."""

from __future__ import annotations

import posixpath
from pathlib import Path

from agent.core.cni import addons, confdir
from agent.core.cni.addons import MESHES, PLUGIN, Network
from agent.host.files import CHAINED, CONFIGURATIONS, CONFLIST, resolve_in_root

_WITHOUT_CHECK = ("", "0.1.0", "0.2.0", "0.3.0", "0.3.1")  # the CNI versions before 0.4.0


class CallChain:
    """The first configuration in ``conf_dir``, and the networks to which it delegates.

    ``names`` are the directory's files in order. Raises OSError, or ValueError if the chain is unknown.
    """

    def __init__(self, root: Path, conf_dir: str, names: list[str]) -> None:
        self._root, self._conf_dir = root, conf_dir
        found = ((f"{conf_dir}/{name}", self._read(f"{conf_dir}/{name}")) for name in names)
        self._files = {path: network for path, network in found if network}
        self._first = f"{conf_dir}/{names[0]}"
        if (first := self._files.get(self._first)) is None:
            raise ValueError(f"{self._first} changed during the check")
        self._is_multus = addons.is_multus(first)
        self._delegates = self._resolve(first["plugins"][0]) if self._is_multus else []
        self.steps = [(self._first, first), *((path, each) for path, each in self._delegates if each)]
        self._own = next(
            (path for name in (CHAINED, CONFLIST) if (path := f"{conf_dir}/{name}") in self._files), ""
        )

    def _read(self, path: str) -> Network | None:
        return confdir.read(resolve_in_root(self._root, path))

    def _resolve(self, multus: addons.Entry) -> list[tuple[str, Network | None]]:
        """Return Multus's default network. The thick plugin names a file, and the thin one embeds a copy."""
        if isinstance(target := multus.get("clusterNetwork"), str) and target:
            directory, name = posixpath.split(target)
            if directory.endswith((self._conf_dir, CONFIGURATIONS)):  # as mounted in Multus's container
                return [(f"{self._conf_dir}/{name}", self._files.get(f"{self._conf_dir}/{name}"))]
            if directory and (network := self._read(target)):
                return [(target, network)]
        elif isinstance(delegates := multus.get("delegates"), list) and delegates:
            return [(self._first, addons.as_network(each)) for each in delegates]
        raise ValueError(f"the default network of Multus in {self._first} is not a file on the Node")

    def problem(self, runtime: str, is_installed: confdir.IsInstalled) -> str:
        """Return the cause and remedy unless Antrea and each add-on are called once, or an empty string."""
        return self._bypass(runtime) or self._outdated() or self._repeated() or self._skipped(is_installed)

    def _callers(self, plugin: str) -> list[str]:
        return [path for path, network in self.steps for each in addons.types(network) if each == plugin]

    def _bypass(self, runtime: str) -> str:
        if self._callers(PLUGIN):
            return ""
        first, own = self._files[self._first], self._own or "Antrea's configuration"
        if self._is_multus:
            path, network = self._delegates[0]
            delegate = addons.types(network)[0] if network else "which is missing or invalid"
            return (
                f"{runtime} uses Multus, whose default network in {path} ({delegate}) does not call antrea. "
                f"Make {own} the first file after Multus's own, or name it in Multus's settings, and restart "
                "Multus's Pod on this Node. Then recreate the Pods that started without Antrea."
            )
        if any(addons.is_copy(first, each) for path, each in self._files.items() if path != self._first):
            return (
                f"{runtime} uses {self._first}, a copy that does not call antrea. Restart the Pod that "
                f"installs {addons.add_ons(first)[-1]['type']} on this Node, so that it copies {own}, or "
                "delete the copy. Then recreate the Pods that started without Antrea."
            )
        return (
            f"{runtime} uses {self._first} ({addons.types(first)[0]}), which comes before Antrea's "
            "configuration. Remove that plugin and its file, and recreate the Pods that it has started."
        )

    def _outdated(self) -> str:
        path, network = next(step for step in self.steps if PLUGIN in addons.types(step[1]))
        version, required = (each.get("cniVersion", "") for each in (network, self._files[self._first]))
        if version in _WITHOUT_CHECK and required not in _WITHOUT_CHECK:
            return (
                f"Multus has the cniVersion {required!r:.30} in {self._first}, and rejects a default network "
                f"with {version!r}. Set Multus's cniVersion to 0.3.1, or raise that of Antrea's "
                "configuration in the ConfigMap antrea-config, or with chaining in the primary plugin's file."
            )
        if (own := self._files.get(self._own)) is None or path == self._own:
            return ""
        is_embedded = self._is_multus and path == self._first and network.get("name") == own.get("name")
        is_copy = is_embedded or addons.is_copy(network, own)
        if is_copy and addons.without_add_ons(network) != addons.without_add_ons(own):
            return (
                f"New Pods get {path}, which has an outdated copy of {self._own}. Restart the Pod that "
                "writes that file on this Node, or delete the file."
            )
        return ""

    def _repeated(self) -> str:
        appended = (entry["type"] for _, network in self.steps for entry in addons.add_ons(network))
        for plugin in (PLUGIN, *appended):
            if len(callers := self._callers(plugin)) > 1:
                return (
                    f"The plugin {plugin} is called more than once for each Pod, by "
                    f"{' and '.join(dict.fromkeys(callers))}. Keep one of its entries, and configure its "
                    "installer to write only that one."
                )
        return ""

    def _skipped(self, is_installed: confdir.IsInstalled) -> str:
        for path, network in self._files.items():
            for plugin in (entry["type"] for entry in addons.add_ons(network)):
                if plugin in MESHES and not self._callers(plugin) and is_installed(plugin):
                    return (
                        f"The plugin {plugin} is in {path}, but new Pods get {self._first}, which does not "
                        "call it. Restart the Pod that installs it on this Node, or remove the entry if it "
                        "is not in use."
                    )
        return ""

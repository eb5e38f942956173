"""The platform and the CNI directories of an installation: chosen, stored, and mounted into Pods."""

from __future__ import annotations

import re
import shlex
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import PurePosixPath

import msgspec

from antctl.errors import CommandError
from antctl.install import platforms
from antctl.install.existing import Existing, agent_pod_spec
from antctl.kube.client import CONFIG, Object, abbreviate, annotation

HOSTS = "antrea.io/hosts"  # an annotation of the ConfigMap, which antctl uninstall deletes last
AUTO = "auto"
BIN_DIR, CONF_DIR = "/opt/cni/bin", "/etc/cni/net.d"
_BIN_VOLUME, _CONF_VOLUME, _EXTRA = "host-cni-bin", "host-cni-conf", "-extra-"
_MAX_PATH = 1024
# All Nodes mount and write a detected directory, so one Node's report may select only one of these.
_KNOWN_BIN_DIR = re.compile(
    r"/opt/cni/[\w-]{1,64}|/usr/(local/)?lib(exec)?/cni|/var/lib/cni/bin"
    r"|/var/lib/rancher/k3s/data/(cni|current/bin)|" + "|".join(map(re.escape, platforms.BIN_DIRS.values())),
    re.ASCII,
)
_KNOWN_CONF_DIRS = (
    CONF_DIR,
    "/etc/kubernetes/cni/net.d",
    "/var/lib/rancher/k3s/agent/etc/cni/net.d",
    *platforms.CONF_DIRS.values(),
)


class Hosts(msgspec.Struct, rename="camel", omit_defaults=True):
    """Empty fields are not known yet. Methods raise CommandError."""

    platform: str = ""
    bin_dirs: list[str] = []  # every Node gets the plugin in all of them
    conf_dir: str = ""
    # What the user has set with a flag is never detected.
    platform_is_set: bool = False
    bin_dirs_are_set: bool = False
    conf_dir_is_set: bool = False

    @classmethod
    def read(cls, existing: Existing) -> Hosts:
        """The agents' volumes take precedence over the annotation, because users may edit them."""
        stored = annotation(existing[CONFIG], HOSTS) if CONFIG in existing else ""
        try:
            hosts = msgspec.json.decode(stored or "{}", type=cls)
            for path in (*hosts.bin_dirs, hosts.effective_conf_dir):
                _directory(path, "its value")
        except (msgspec.DecodeError, RecursionError, CommandError) as error:
            raise CommandError(
                f"the annotation {HOSTS} of the ConfigMap antrea-config is invalid ({error}): remove it"
            ) from error
        paths = host_paths(agent_pod_spec(existing))
        hosts.bin_dirs = [path for name, path in paths.items() if _is_bin_volume(name)] or hosts.bin_dirs
        hosts.conf_dir = paths.get(_CONF_VOLUME, hosts.conf_dir)
        return hosts

    def override(self, bin_dirs: Sequence[str], conf_dir: str, platform: str = "") -> None:
        """Apply the flags. An empty one changes nothing, and "auto" returns to detection."""
        if platform:
            self.platform_is_set = platform != AUTO
            self.platform = platform if self.platform_is_set else ""
        if bin_dirs:
            self.bin_dirs_are_set = list(bin_dirs) != [AUTO]
            if self.bin_dirs_are_set:
                self.bin_dirs = list(dict.fromkeys(_directory(path, "--cni-bin-dir") for path in bin_dirs))
        if conf_dir:
            self.conf_dir_is_set = conf_dir != AUTO
            if self.conf_dir_is_set:
                self.conf_dir = _directory(conf_dir, "--cni-conf-dir")

    def detect(self, reports: Mapping[str, Object]) -> None:
        """Use the directories that the Nodes' runtimes report. Earlier ones stay, for Nodes that are down."""
        if not self.bin_dirs_are_set:
            self._detect_bin_dirs(reports)
        if reports and not self.conf_dir_is_set:
            self._detect_conf_dir(reports)

    def warnings(self, reports: Mapping[str, Object]) -> Iterator[str]:
        """Describe each flag that names a directory which some Nodes' runtimes do not report."""
        nodes = defaultdict(list)
        for node, report in sorted(reports.items()):
            searched = {_unversioned(path) for path in report.get("binDirs") or ()}
            if self.bin_dirs_are_set and searched and searched.isdisjoint(self.bin_dirs):
                nodes["--cni-bin-dir", min(searched)].append(node)
            if conf_dir := self._other_conf_dir(report):
                nodes["--cni-conf-dir", conf_dir].append(node)
        for (flag, path), names in nodes.items():
            yield (
                f"the container runtime of {abbreviate(names)} uses {path[:100]!r}, which {flag} omits. "
                f"Unless the directories are linked, run the command again with {flag} {AUTO}."
            )

    def require_conf_dir(self, reports: Mapping[str, Object]) -> None:
        """Reject a --cni-conf-dir that a Node's runtime does not read."""
        others = {node: path for node in sorted(reports) if (path := self._other_conf_dir(reports[node]))}
        if others:
            path = next(iter(others.values()))
            nodes = abbreviate([node for node, each in others.items() if each == path])
            raise CommandError(
                f"--cni-conf-dir is {self.conf_dir}, but the container runtime of {nodes} reads "
                f"{path[:100]!r}. Nothing was changed. Link the directories, or use --cni-conf-dir {AUTO}."
            )

    def _other_conf_dir(self, report: Object) -> str:
        """Return the directory that a Node's runtime reads, if it is not that of the flag."""
        path = _unversioned(report.get("confDir", self.conf_dir))
        is_wrong = self.conf_dir_is_set and path != self.conf_dir and not report.get("confDirIsLinked")
        return path if is_wrong else ""

    def _detect_bin_dirs(self, reports: Mapping[str, Object]) -> None:
        found, unknown = list(self.bin_dirs), []
        for node, report in sorted(reports.items()):
            searched = [_reported(path, node) for path in report.get("binDirs") or ()]
            searched = searched or self.effective_bin_dirs
            if set(searched).isdisjoint(found):
                known = [path for path in searched if _KNOWN_BIN_DIR.fullmatch(path)]
                found.append(BIN_DIR if BIN_DIR in known else (known or searched)[0])
                if not known:
                    unknown.append(f"{searched[0]} on {node}")
        if unknown:
            raise _needs_confirmation(abbreviate(unknown), "--cni-bin-dir", found)
        self.bin_dirs = found

    def _detect_conf_dir(self, reports: Mapping[str, Object]) -> None:
        conf_dirs = defaultdict(list)
        for node, report in sorted(reports.items()):
            if "confDir" in report:
                conf_dirs[_reported(report["confDir"], node)].append(node)
            else:
                conf_dirs[self.effective_conf_dir].append(f"{node} (assumed)")
        if len(conf_dirs) > 1:
            found = "; ".join(f"{path} on {abbreviate(nodes)}" for path, nodes in conf_dirs.items())
            raise CommandError(
                f"the container runtimes read CNI configurations from different directories: {found}. "
                "Configure the same one on all Nodes, or link them to one and name it with --cni-conf-dir."
            )
        [(path, nodes)] = conf_dirs.items()
        if path not in (self.conf_dir, *_KNOWN_CONF_DIRS):
            raise _needs_confirmation(f"{path} on {abbreviate(nodes)}", "--cni-conf-dir", [path])
        self.conf_dir = path

    @property
    def _default_bin_dirs(self) -> list[str]:
        return [platforms.BIN_DIRS.get(self.platform, BIN_DIR)]

    @property
    def effective_bin_dirs(self) -> list[str]:
        return self.bin_dirs or self._default_bin_dirs

    @property
    def effective_conf_dir(self) -> str:
        return self.conf_dir or platforms.CONF_DIRS.get(self.platform, CONF_DIR)

    def mounts(self) -> dict[str, str]:
        """Return the host's directories by the paths at which install_cni and clean_node expect them."""
        binaries = {f"/host{BIN_DIR}{suffix}": path for suffix, path in self._by_suffix().items()}
        return {f"/host{CONF_DIR}": self.effective_conf_dir, **binaries}

    def mount_into(self, pod: Object) -> None:
        """Set the CNI volumes of the agents' Pod spec."""
        wanted = {_BIN_VOLUME + suffix: path for suffix, path in self._by_suffix().items()}
        wanted[_CONF_VOLUME] = self.effective_conf_dir
        installers = [each for each in pod.get("initContainers", ()) if each["name"] == "install-cni"]
        for items in (pod["volumes"], *(each["volumeMounts"] for each in installers)):
            items[:] = [each for each in items if not each["name"].startswith(_BIN_VOLUME + _EXTRA)]
        for volume in pod["volumes"]:
            if volume["name"] in wanted and "hostPath" in volume:
                volume["hostPath"]["path"] = wanted[volume["name"]]
        for suffix, path in list(self._by_suffix().items())[1:]:
            name = _BIN_VOLUME + suffix
            pod["volumes"].append({"name": name, "hostPath": {"path": path}})
            for installer in installers:
                installer["volumeMounts"].append({"name": name, "mountPath": f"/host{BIN_DIR}{suffix}"})

    def to_json(self) -> str:
        return msgspec.json.encode(self).decode()

    def _by_suffix(self) -> dict[str, str]:
        return {f"{_EXTRA}{i}" if i else "": path for i, path in enumerate(self.effective_bin_dirs)}


def host_paths(pod: Object) -> dict[str, str]:
    """Return the paths of a Pod spec's hostPath volumes, by name."""
    return {each["name"]: each["hostPath"]["path"] for each in pod.get("volumes", ()) if "hostPath" in each}


def _is_bin_volume(name: str) -> bool:
    return name.partition(_EXTRA)[0] == _BIN_VOLUME


def _needs_confirmation(found: str, flag: str, paths: Sequence[str]) -> CommandError:
    flags = " ".join(f"{flag} {shlex.quote(path)}" for path in paths)
    return CommandError(
        f"a container runtime reports an unusual CNI directory: {found}. Nothing was changed. "
        f"If Antrea should write to it on every Node, add: {flags}"
    )


def _reported(path: str, node: str) -> str:
    return _directory(_unversioned(path), f"the container runtime of {node}")


def _unversioned(path: str) -> str:
    """Replace the revision in a path of MicroK8s or k3s with the link that follows their upgrades."""
    revision = r"(?<=^/var/snap/microk8s/)x?\d+(?=/)|(?<=/k3s/data/)[0-9a-f]{64}(?=/)"
    return re.sub(revision, "current", path).removesuffix("/") or path


def _directory(text: str, source: str) -> str:
    path = PurePosixPath(text)
    is_plain = text.isprintable() and text == text.strip() and len(text) <= _MAX_PATH
    if not path.is_absolute() or not path.name or ".." in path.parts or not is_plain:
        raise CommandError(f"{source}: {text[:100]!r} is not a CNI directory: use an absolute path below /")
    if ",/" in text or ":/" in text:
        raise CommandError(f"{source}: {text[:100]!r} is a list: use an absolute path, one for each flag")
    return "/" + str(path).lstrip("/")

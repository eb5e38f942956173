"""Repeat the container runtime's calls to portmap, the CNI plugin that implements hostPort.

The runtime caches the input and result of each CNI call. The plugin runs in the host's root directory, so
that it uses the same iptables as when the runtime calls it. All functions block, and raise OSError.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import time
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec

from agent.host.files import resolve_in_root
from agent.host.firewall import nftables
from agent.host.firewall.iptables import BACKENDS
from runtime import log

logger = log.get(__name__)

CACHE = "/var/lib/cni/results"
TIMEOUT = 60.0  # seconds


class _CacheEntry(msgspec.Struct, rename="camel"):
    """libcni's format cniCacheV1."""

    config: bytes
    if_name: str
    result: dict[str, Any]
    capability_args: dict[str, Any] = {}


@dataclass(frozen=True, slots=True)
class Call:
    container_id: str
    interface: str
    stdin: bytes

    def run(self, command: str, root: Path, bin_dirs: Iterable[str], search_path: str) -> None:
        """Run the CNI command ADD or DEL. Both can be repeated. ``search_path`` is the runtime's PATH."""
        found = [path for path in bin_dirs if resolve_in_root(root, f"{path}/portmap").is_file()]
        if not found:
            raise FileNotFoundError("the container runtime's CNI directories have no portmap")
        environment = {
            "CNI_COMMAND": command,
            "CNI_CONTAINERID": self.container_id,
            "CNI_IFNAME": self.interface,
            "CNI_NETNS": os.devnull,  # required, but portmap does not enter it
            "CNI_PATH": found[0],
            "PATH": search_path,
        }
        argv = [shutil.which("chroot") or "chroot", str(root), f"{found[0]}/portmap"]
        try:
            done = subprocess.run(
                argv, input=self.stdin, env=environment, capture_output=True, timeout=TIMEOUT
            )
        except subprocess.TimeoutExpired:
            raise TimeoutError(f"portmap has not finished within {TIMEOUT:g} s") from None
        if done.returncode:
            reason = " ".join((done.stdout + done.stderr).decode(errors="replace").split())[:300]
            raise OSError(f"portmap exited with status {done.returncode}: {reason}")


def cached_calls(root: Path, container_ids: Collection[str]) -> dict[str, Call | None]:
    """Return each sandbox's call, or None if it has no host ports. Sandboxes without an entry are omitted."""
    calls: dict[str, Call | None] = {}
    for path in resolve_in_root(root, CACHE).glob("*-eth0") if container_ids else ():
        if (container_id := path.name.split("-")[-2]) in container_ids:
            # The runtime may be writing or deleting the file.
            with suppress(FileNotFoundError):
                try:
                    entry = msgspec.json.decode(path.read_bytes(), type=_CacheEntry)
                    calls[container_id] = calls.get(container_id) or _call(container_id, entry)
                except (msgspec.DecodeError, LookupError, TypeError, AttributeError, RecursionError):
                    if time.time() - path.stat().st_mtime > TIMEOUT:
                        calls.setdefault(container_id, None)
                        logger.warning(
                            "%s/%s is damaged: if its Pod has host ports, recreate the Pod", CACHE, path.name
                        )
    return calls


def _call(container_id: str, entry: _CacheEntry) -> Call | None:
    network, mappings = (
        msgspec.json.decode(entry.config, type=dict),
        entry.capability_args.get("portMappings"),
    )
    # portmap skips a mapping whose hostIP has a family that the Pod lacks. Runtimes differ in spelling.
    is_ipv6 = {":" in each["address"] for each in entry.result["ips"]}
    host_ips = [each.get("hostIP") or each.get("HostIP") for each in mappings or ()]
    if not any(not ip or (":" in ip) in is_ipv6 for ip in host_ips):
        return None
    for plugin in network.get("plugins", ()):
        if plugin["type"] == "portmap" and plugin["capabilities"]["portMappings"]:
            inherited = {key: network[key] for key in ("name", "cniVersion")}
            arguments = {"runtimeConfig": {"portMappings": mappings}, "prevResult": entry.result}
            return Call(container_id, entry.if_name, msgspec.json.encode(plugin | inherited | arguments))
    return None


def without_rules(calls: Iterable[Call]) -> list[Call]:
    """Return the calls that have no rule in iptables. With the nftables back end, its table is enough."""
    left = list(calls)
    if not left or any(nftables.has_table(family, "cni_hostport") for family in ("ip", "ip6")):
        return []
    for backend in BACKENDS:
        if left and backend.has_table("nat"):
            with suppress(OSError):  # the chain does not exist
                rules = backend.run("", "--wait=5", "-t", "nat", "-S", "CNI-HOSTPORT-DNAT")
                left = [call for call in left if call.container_id not in rules]
    return left

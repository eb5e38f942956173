"""Find the network namespaces at the other end of this Node's veth pairs, without the container runtime."""

from __future__ import annotations

import ipaddress
import os
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.core.cni import primary
from agent.core.cni.chained import IFNAME, RunningSandbox
from agent.host.netlink import Netlink, NetworkNamespaceGone, open_namespace
from agent.host.veth import WrongInterface


async def find_sandboxes(netlink: Netlink, root: Path, ignored: Collection[str]) -> list[RunningSandbox]:
    """Return the sandboxes whose host ends are not ``ignored``. ``root`` has the host's proc and var/run."""
    sandboxes = []
    for path, host_ends in (await netlink.run(partial(_peer_namespaces, root, ignored))).items():
        with suppress(NetworkNamespaceGone, WrongInterface, OSError):  # it has ended, or is not a Pod's
            if sandbox := await netlink.run(partial(_read, path, host_ends), path):
                sandboxes.append(sandbox)
    return sandboxes


def _peer_namespaces(root: Path, ignored: Collection[str], ipr: IPRoute) -> dict[str, dict[int, str]]:
    """Return a path for each namespace that a veth pair leads to, with the host ends' names by index."""
    by_id: dict[int, dict[int, str]] = {}
    for link in ipr.get_links(kind="veth"):
        if link.get("ifname") not in ignored and (nsid := link.get("link_netnsid")) is not None:
            by_id.setdefault(nsid, {})[link["index"]] = link.get("ifname")
    found, seen = {}, set()
    for path in _namespace_paths(root):
        if not by_id:
            break
        with suppress(NetworkNamespaceGone, OSError):
            if (inode := path.stat().st_ino) not in seen:
                seen.add(inode)
                if host_ends := by_id.pop(_namespace_id(ipr, path), None):
                    found[str(path)] = host_ends
    return found


def _namespace_paths(root: Path) -> Iterator[Path]:
    """Yield the mounts of containerd and CRI-O first. Other runtimes' are found through their processes."""
    yield from (root / "var/run/netns").glob("*")
    for pid in sorted(int(name) for name in os.listdir(root / "proc") if name.isdecimal()):
        yield root / f"proc/{pid}/ns/net"


def _namespace_id(ipr: IPRoute, path: Path) -> int:
    """Return the ID by which this namespace's links refer to another one, or -1."""
    descriptor = open_namespace(str(path))
    try:
        return int(ipr.get_netnsid(fd=descriptor)["nsid"])
    except NetlinkError:  # a mount point without a namespace
        return -1
    finally:
        os.close(descriptor)


def _read(path: str, host_ends: dict[int, str], ipr: IPRoute) -> RunningSandbox | None:
    pod_end = primary.find_pod_end(ipr, IFNAME)
    if pod_end.peer not in host_ends:
        return None
    ips = frozenset(ipaddress.ip_address(each.get("address")) for each in ipr.get_addr(index=pod_end.index))
    return RunningSandbox(path, host_ends[pod_end.peer], pod_end, ips)

"""List the Node's network devices, and recognize those of Open vSwitch while it is stopped."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Mapping
from typing import Any

KERNEL_DATAPATH, USERSPACE_DATAPATH = "ovs-system", "ovs-netdev"


def list_links() -> dict[str, Any]:
    """Return the output of ``ip link`` by name. Raises OSError or SubprocessError."""
    return {link["ifname"]: link for link in ip("-details", "link")}


def kind_of(link: Mapping[str, Any]) -> str:
    return str(link.get("linkinfo", {}).get("info_kind", ""))


def address_of(entry: Mapping[str, Any]) -> str:
    """Return an entry of ``ip address`` in the syntax of that command."""
    peer = f" peer {entry['address']}" if "address" in entry else ""
    return f"{entry['local']}{peer}/{entry['prefixlen']}"


def is_ovs_port(name: str, links: Mapping[str, Any]) -> bool:
    """Return whether a device can be an internal port. On the userspace datapath, these are tap devices."""
    info = links[name].get("linkinfo", {})
    is_tap = info.get("info_kind") == "tun" and info.get("info_data", {}).get("type") == "tap"
    return info.get("info_kind") == "openvswitch" or (is_tap and USERSPACE_DATAPATH in links)


def ip(*arguments: str) -> Any:
    """Run ``ip``, and return its output as decoded JSON. Raises OSError or SubprocessError."""
    done = subprocess.run(
        ["ip", "-json", *arguments], capture_output=True, text=True, timeout=120, check=True
    )
    return json.loads(done.stdout or "[]")

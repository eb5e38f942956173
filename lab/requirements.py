"""Check that this machine can run a lab's nodes."""

from __future__ import annotations

import os
import shutil

from lab.errors import LabError
from lab.nodes import ovs

# Debian's package for each program that the lab or its agents always run.
_PACKAGES = {
    "ip": "iproute2",
    "nsenter": "util-linux",
    "ethtool": "ethtool",
    "nft": "nftables",
    "ovs-vswitchd": "openvswitch-switch",
}


def require_node_tools() -> None:
    """Raise LabError if this machine or user cannot have nodes."""
    if os.geteuid() != 0:
        raise LabError(
            "a lab with nodes needs root: it makes network namespaces and Open vSwitch bridges. "
            "Run it as root, or have only the control plane with --nodes 0"
        )
    path = os.pathsep.join([*os.get_exec_path(), ovs.SBIN])
    if missing := [name for name in _PACKAGES if shutil.which(name, path=path) is None]:
        raise LabError(
            f"a lab with nodes needs {', '.join(missing)}; "
            f"on Debian: apt-get install {' '.join(_PACKAGES[name] for name in missing)}"
        )
    ovs.require()

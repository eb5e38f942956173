"""Find the XDP programs of network devices, and detach those that a killed ovs-vswitchd has left.

Such a program passes all frames to the kernel, because it has no socket. It only costs time.
"""

from __future__ import annotations

import json
import struct
import subprocess
from typing import NamedTuple

from agent.host import netlink_framing as framing
from agent.host.dump import read_messages
from agent.host.linkstates import link_states

SOCKET_PROGRAM = "xsk_def_prog"  # the name of libxdp's program for AF_XDP sockets
_GET_LINK = 18  # RTM_GETLINK
_LINK_SIZE = 16  # struct ifinfomsg
_NAME, _MTU, _XDP = 3, 4, 43  # IFLA_*
_ATTACHED = 2  # IFLA_XDP_ATTACHED
_NATIVE = 1  # XDP_ATTACHED_DRV


class Device(NamedTuple):
    mtu: int
    has_program: bool


def read_devices() -> dict[str, Device]:
    """Return the devices of the calling thread's network namespace by name. Raises OSError."""
    return {
        attributes[_NAME].rstrip(b"\0").decode(errors="replace"): Device(
            struct.unpack("=I", attributes[_MTU])[0],
            any(framing.attributes(attributes.get(_XDP, b"")).get(_ATTACHED, b"")),
        )
        for _, attributes in read_messages(_GET_LINK, bytes(_LINK_SIZE), _LINK_SIZE)
    }


def detach_socket_program(device: str) -> bool:
    """Detach the AF_XDP program from one of the agent's veths, and return whether it has no program left.

    Any other program stays. Blocks. Raises OSError or SubprocessError.
    """
    if not link_states([device]):
        return True
    (link,) = json.loads(_ip("-json", "-details", "link", "show", "dev", device))
    if not (attached := link.get("xdp")):
        return True
    if (attached.get("mode"), attached.get("prog", {}).get("name")) != (_NATIVE, SOCKET_PROGRAM):
        return False
    _ip("link", "set", "dev", device, "xdpdrv", "off")
    return True


def _ip(*arguments: str) -> str:
    return subprocess.run(["ip", *arguments], capture_output=True, text=True, timeout=30, check=True).stdout

"""Find the XDP programs of network devices, and detach those that a killed ovs-vswitchd has left.

Such a program passes all frames to the kernel, because it has no socket. It only costs time.
"""

from __future__ import annotations

import json
import struct
import subprocess
from collections.abc import Mapping
from typing import Any, NamedTuple

from agent.host import netlink_framing as framing
from agent.host.dump import read_messages
from agent.host.linkstates import link_states

SOCKET_PROGRAM = "xsk_def_prog"  # the name of libxdp's program for AF_XDP sockets
# libxdp may attach it through a dispatcher, and libbpf's equivalent has no name.
_SOCKET_PROGRAMS = (SOCKET_PROGRAM, "xdp_dispatcher", "")
_GET_LINK = 18  # RTM_GETLINK
_LINK_SIZE = 16  # struct ifinfomsg
_NAME, _MTU, _XDP = 3, 4, 43  # IFLA_*
_ATTACHED, _PROGRAM_ID = 2, 4  # IFLA_XDP_*
_NATIVE = 1  # XDP_ATTACHED_DRV


class Device(NamedTuple):
    mtu: int
    has_program: bool
    program_id: int


def read_devices() -> dict[str, Device]:
    """Return the devices of the calling thread's network namespace by name. Raises OSError."""
    return {
        attributes[_NAME].rstrip(b"\0").decode(errors="replace"): _device(attributes)
        for _, attributes in read_messages(_GET_LINK, bytes(_LINK_SIZE), _LINK_SIZE)
    }


def _device(attributes: Mapping[int, bytes]) -> Device:
    xdp = framing.attributes(attributes.get(_XDP, b""))
    mtu, program_id = struct.unpack("=II", attributes[_MTU] + xdp.get(_PROGRAM_ID, bytes(4)))
    return Device(mtu, any(xdp.get(_ATTACHED, b"")), program_id)


def feeds_socket(device: str) -> bool:
    """Return whether a device's XDP program may be that of an AF_XDP socket. Blocks."""
    attached = _attached(device)
    return bool(attached) and attached.get("prog", {}).get("name", "") in _SOCKET_PROGRAMS


def detach_socket_program(device: str) -> bool:
    """Detach the AF_XDP program from one of the agent's veths, and return whether it has no program left.

    Any other program stays. Blocks. Raises OSError or SubprocessError.
    """
    if not (attached := _attached(device)):
        return True
    if (attached.get("mode"), attached.get("prog", {}).get("name")) != (_NATIVE, SOCKET_PROGRAM):
        return False
    _ip("link", "set", "dev", device, "xdpdrv", "off")
    return True


def _attached(device: str) -> dict[str, Any]:
    """Return iproute2's description of a device's XDP program, which is empty if either is missing."""
    if not link_states([device]):
        return {}
    (link,) = json.loads(_ip("-json", "-details", "link", "show", "dev", device))
    return dict(link.get("xdp", {}))


def _ip(*arguments: str) -> str:
    return subprocess.run(["ip", *arguments], capture_output=True, text=True, timeout=30, check=True).stdout

"""Change the offload settings of a network device."""

from __future__ import annotations

import array
import enum
import fcntl
import functools
import socket
import struct
from collections.abc import Mapping

from agent.net.model import Acceleration, NodeConfig

_SIOCETHTOOL = 0x8946
_ETHTOOL_STXCSUM, _ETHTOOL_GSTRINGS, _ETHTOOL_GSSET_INFO, _ETHTOOL_SFEATURES = 0x17, 0x1B, 0x37, 0x3B
_FEATURES, _NAME_LENGTH = 4, 32  # ETH_SS_FEATURES, ETH_GSTRING_LEN
_UNSUPPORTED = 1  # ETHTOOL_F_UNSUPPORTED
# Open vSwitch drops all other kinds of large packets, such as segmented UDP and TCP with the CWR flag.
_TCP_SEGMENTATION = ("tx-tcp-segmentation", "tx-tcp6-segmentation", "tx-tcp-mangleid-segmentation")
_SOFTWARE_SEGMENTATION = "tx-generic-segmentation"


class Offloads(enum.Enum):
    """The transmit offloads of a device whose packets Open vSwitch reads."""

    ALL = enum.auto()  # the kernel's defaults
    NONE = enum.auto()  # the sender's kernel computes checksums and segments packets
    TCP = enum.auto()  # what the userspace datapath takes with segmentation offload: checksums, and TCP

    @classmethod
    def of_pods(cls, node: NodeConfig, *, disabled: bool) -> Offloads:
        """Return the offloads of the Pods' devices. ``disabled`` is the setting disableTXChecksumOffload."""
        if node.acceleration is Acceleration.SEGMENTATION_OFFLOAD and not disabled:
            return cls.TCP
        return cls.of_secondary(node, disabled=disabled)

    @classmethod
    def of_secondary(cls, node: NodeConfig, *, disabled: bool) -> Offloads:
        """Return the offloads of a Pod's other veths, which do not change with ovsAcceleration."""
        # The userspace datapath does not fill in checksums that the Pod's kernel leaves to "hardware".
        return cls.NONE if disabled or node.userspace_datapath else cls.ALL

    @classmethod
    def of_gateway(cls, acceleration: Acceleration) -> Offloads:
        """Return the offloads of the gateway on the userspace datapath."""
        return cls.TCP if acceleration is Acceleration.SEGMENTATION_OFFLOAD else cls.NONE

    def apply(self, ifname: str) -> None:
        """Set the offloads of a device in the namespace of the calling thread."""
        if self is Offloads.NONE:
            disable_checksum_offload(ifname)
        elif self is Offloads.TCP:
            enable_tcp_offloads(ifname)


def disable_checksum_offload(ifname: str) -> None:
    """``ethtool -K IFNAME tx off`` in the namespace of the calling thread."""
    _ethtool(ifname, struct.pack("II", _ETHTOOL_STXCSUM, 0))


def enable_tcp_offloads(ifname: str) -> bool:
    """Give a device ``Offloads.TCP`` if its segmentation can be changed, and otherwise none. Return which.

    A veth ignores such changes while its peer has an XDP program, and would segment UDP again afterwards.
    """
    if not _request(ifname, {"tx-tcp-segmentation": True}):
        disable_checksum_offload(ifname)
        return False
    wanted = dict.fromkeys((*_other_segmentation(), "tx-checksum-sctp"), False)
    _request(ifname, wanted | dict.fromkeys((*_TCP_SEGMENTATION, "tx-checksum-ip-generic"), True))
    return True


def undo_tcp_offloads(ifname: str) -> None:
    """Change a veth from ``Offloads.TCP`` to the state that ``Offloads.NONE`` gives a new one."""
    disable_checksum_offload(ifname)
    _request(ifname, dict.fromkeys(_other_segmentation(), True))


def _other_segmentation() -> list[str]:
    kept = (*_TCP_SEGMENTATION, _SOFTWARE_SEGMENTATION)
    names = _feature_names()
    return [name for name in names if name not in kept and name.endswith(("-segmentation", "-gso-list"))]


@functools.cache
def _feature_names() -> tuple[str, ...]:
    """Return the kernel's device features, in the order of their bits. All devices have the same list."""
    _, info = _ethtool("lo", struct.pack("IIQI", _ETHTOOL_GSSET_INFO, 0, 1 << _FEATURES, 0))
    (count,) = struct.unpack_from("I", info, 16)
    header = struct.pack("III", _ETHTOOL_GSTRINGS, _FEATURES, count)
    names = _ethtool("lo", header + bytes(count * _NAME_LENGTH))[1][len(header) :]
    return tuple(name.rstrip(b"\0").decode() for (name,) in struct.iter_unpack(f"{_NAME_LENGTH}s", names))


def _request(ifname: str, wanted: Mapping[str, bool]) -> bool:
    """Turn features on or off in one step. Return False if the device cannot change some of them."""
    names = _feature_names()
    valid = sum(1 << bit for bit, name in enumerate(names) if name in wanted)
    enabled = sum(1 << bit for bit, name in enumerate(names) if wanted.get(name))
    blocks = [
        struct.pack("II", valid >> shift & 0xFFFFFFFF, enabled >> shift & 0xFFFFFFFF)
        for shift in range(0, len(names), 32)
    ]
    flags, _ = _ethtool(ifname, struct.pack("II", _ETHTOOL_SFEATURES, len(blocks)) + b"".join(blocks))
    return not flags & _UNSUPPORTED


def _ethtool(ifname: str, command: bytes) -> tuple[int, bytes]:
    """Run a command of ethtool's ioctl, and return its result and its buffer. Raises OSError."""
    value = array.array("B", command)
    address, _ = value.buffer_info()
    request = bytearray(struct.pack("16sP", ifname.encode(), address).ljust(40, b"\0"))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        result = fcntl.ioctl(sock, _SIOCETHTOOL, request)
    return result, value.tobytes()

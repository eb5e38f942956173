"""Change the offload settings of a network device."""

from __future__ import annotations

import array
import enum
import fcntl
import socket
import struct

from agent.net.model import NodeConfig

_SIOCETHTOOL = 0x8946
_ETHTOOL_STXCSUM = 0x17


class Offloads(enum.Enum):
    """The transmit offloads of a device whose packets Open vSwitch reads."""

    ALL = enum.auto()  # the kernel's defaults
    NONE = enum.auto()  # the sender's kernel computes checksums and segments packets

    @classmethod
    def of_pods(cls, node: NodeConfig, *, disabled: bool) -> Offloads:
        """Return the offloads of the Pods' devices. ``disabled`` is the setting disableTXChecksumOffload."""
        # The userspace datapath does not fill in checksums that the Pod's kernel leaves to "hardware".
        return cls.NONE if disabled or node.userspace_datapath else cls.ALL

    def apply(self, ifname: str) -> None:
        """Set the offloads of a device in the namespace of the calling thread."""
        if self is Offloads.NONE:
            disable_checksum_offload(ifname)


def disable_checksum_offload(ifname: str) -> None:
    """``ethtool -K IFNAME tx off`` in the namespace of the calling thread."""
    value = array.array("B", struct.pack("II", _ETHTOOL_STXCSUM, 0))
    address, _ = value.buffer_info()
    request = struct.pack("16sP", ifname.encode(), address)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        fcntl.ioctl(sock, _SIOCETHTOOL, request)

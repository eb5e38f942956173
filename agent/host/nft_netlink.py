"""List and delete nftables tables without nft, which would parse other programs' tables and can crash."""

from __future__ import annotations

import errno
import os

from agent.host import netlink_framing as framing
from agent.host.dump import read_messages
from agent.host.hostevents import FAMILIES

_BEGIN, _END, _GET_TABLE, _DELETE_TABLE = 0x10, 0x11, 0xA01, 0xA02  # NFNL_MSG_BATCH_*, NFT_MSG_*
_BATCH = bytes([0, 0, 0, 10])  # struct nfgenmsg with NFNL_SUBSYS_NFTABLES
_NAME = 1  # NFTA_TABLE_NAME


def list_tables() -> list[tuple[str, str]]:
    """Return the family and the name of every table. Raises OSError."""
    return [
        (FAMILIES.get(header[0], "?"), os.fsdecode(attributes[_NAME].rstrip(b"\0")))
        for header, attributes in read_messages(_GET_TABLE, bytes(4), 4, framing.NETFILTER)
    ]


def delete_table(family: str, name: str) -> None:
    """Delete a table if it exists. Raises OSError."""
    number = next(number for number, word in FAMILIES.items() if word == family)
    request = bytes([number, 0, 0, 0]) + framing.attribute(_NAME, os.fsencode(name) + b"\0")
    with framing.open_socket(framing.NETFILTER) as sock:
        sock.send(
            framing.message(_BEGIN, framing.REQUEST, 0, _BATCH)
            + framing.message(_DELETE_TABLE, framing.REQUEST | framing.ACK, 1, request)
            + framing.message(_END, framing.REQUEST, 2, _BATCH)
        )
        code = framing.error_code(sock.recv(4096))
    if code not in (0, errno.ENOENT):
        raise OSError(code, f"cannot delete the nftables table {family} {name}: {os.strerror(code)}")

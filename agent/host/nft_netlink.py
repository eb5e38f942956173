"""List, disable and delete nftables tables without nft, which can crash on other programs' tables."""

from __future__ import annotations

import errno
import os

from agent.host import netlink_framing as framing
from agent.host.dump import read_messages
from agent.host.hostevents import FAMILIES

_BEGIN, _END = 0x10, 0x11  # NFNL_MSG_BATCH_*
_NEW_TABLE, _GET_TABLE, _DELETE_TABLE = 0xA00, 0xA01, 0xA02  # NFT_MSG_*
_BATCH = bytes([0, 0, 0, 10])  # struct nfgenmsg with NFNL_SUBSYS_NFTABLES
_NAME, _FLAGS = 1, 2  # NFTA_TABLE_*
_DORMANT = 1  # NFT_TABLE_F_DORMANT


def list_tables() -> list[tuple[str, str]]:
    """Return the family and the name of every table. Raises OSError."""
    return [
        (FAMILIES.get(header[0], "?"), os.fsdecode(attributes[_NAME].rstrip(b"\0")))
        for header, attributes in read_messages(_GET_TABLE, bytes(4), 4, framing.NETFILTER)
    ]


def delete_table(family: str, name: str) -> None:
    """Delete a table if it exists. Raises OSError."""
    _change_table("delete", _DELETE_TABLE, family, name)


def set_dormant(family: str, name: str, is_dormant: bool) -> None:
    """Set whether packets bypass an existing table. Its rules stay. Raises OSError."""
    flags = framing.attribute(_FLAGS, (_DORMANT if is_dormant else 0).to_bytes(4))
    _change_table("disable" if is_dormant else "enable", _NEW_TABLE, family, name, flags)


def _change_table(verb: str, kind: int, family: str, name: str, attributes: bytes = b"") -> None:
    number = next(number for number, word in FAMILIES.items() if word == family)
    request = bytes([number, 0, 0, 0]) + framing.attribute(_NAME, os.fsencode(name) + b"\0") + attributes
    with framing.open_socket(framing.NETFILTER) as sock:
        sock.send(
            framing.message(_BEGIN, framing.REQUEST, 0, _BATCH)
            + framing.message(kind, framing.REQUEST | framing.ACK, 1, request)
            + framing.message(_END, framing.REQUEST, 2, _BATCH)
        )
        code = framing.error_code(sock.recv(4096))
    if code not in (0, errno.ENOENT):
        raise OSError(code, f"cannot {verb} the nftables table {family} {name}: {os.strerror(code)}")

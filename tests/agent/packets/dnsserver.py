"""A small DNS server: fixed addresses for names, over UDP and TCP. Also a program, for a pod or a namespace:

python -m tests.agent.packets.dnsserver ADDRESS PORT '{"www.example.com": ["192.0.2.1"]}'
"""

from __future__ import annotations

import asyncio
import errno
import ipaddress
import json
import socket
import struct
import sys
from contextlib import closing, suppress

TTL = 60  # seconds, of what a server says


def encoded(name: str) -> bytes:
    return b"".join(bytes((len(label),)) + label.encode() for label in name.split(".")) + b"\0"


def record(name: bytes, kind: int, data: bytes, ttl: int = 60) -> bytes:
    return name + struct.pack("!HHIH", kind, 1, ttl, len(data)) + data


def reply(name: str, records: list[bytes], kind: int = 1, flags: int = 0x8180, number: int = 7) -> bytes:
    head = struct.pack("!HHHHHH", number, flags, 1, len(records), 0, 0)
    return head + encoded(name) + struct.pack("!HH", kind, 1) + b"".join(records)


def answer(question: bytes, zone: dict[str, list[str]], cut: bool = False) -> bytes:
    """``cut``: say only that there is more than fits."""
    number, offset, labels = int.from_bytes(question[:2], "big"), 12, []
    while length := question[offset]:
        labels.append(question[offset + 1 : offset + 1 + length].decode())
        offset += 1 + length
    name, kind = ".".join(labels), question[offset + 1] << 8 | question[offset + 2]
    records, owner, texts = [], b"\xc0\x0c", zone.get(name.lower(), [])
    while texts and texts[0] in zone:
        records.append(record(owner, 5, encoded(texts[0]), TTL))
        owner, texts = encoded(texts[0]), zone[texts[0]]
    records += [
        record(owner, kind, address.packed, TTL)
        for address in map(ipaddress.ip_address, texts)
        if kind == (1, 28)[address.version == 6]
    ]
    if cut:
        return reply(name, [], kind, 0x8380, number)
    return reply(name, records, kind, 0x8180 if name.lower() in zone else 0x8183, number)


class Server(asyncio.DatagramProtocol):
    """``zone``: addresses or a CNAME by name, in lower case. ``too_long``: names whose answers need TCP."""

    def __init__(self, zone: dict[str, list[str]], too_long: frozenset[str] = frozenset()) -> None:
        self.zone = zone
        self.too_long = too_long
        self.asked = 0
        self._transport: asyncio.DatagramTransport

    async def open(self, address: str, port: int = 0) -> int:
        loop = asyncio.get_running_loop()
        while True:
            self._tcp = await asyncio.start_server(self._stream, address, port)
            local = self._tcp.sockets[0].getsockname()[:2]
            try:
                self._transport, _ = await loop.create_datagram_endpoint(lambda: self, local_addr=local)
                return local[1]
            except OSError as error:  # a port that is free for TCP may be in use for UDP
                self._tcp.close()
                if port or error.errno != errno.EADDRINUSE:
                    raise

    async def serve(self, udp: socket.socket, tcp: socket.socket) -> None:
        """Like ``open``, with bound sockets, which may be in another network namespace."""
        self._tcp = await asyncio.start_server(self._stream, sock=tcp)
        self._transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(lambda: self, sock=udp)

    def close(self) -> None:
        self._transport.close()
        self._tcp.close()

    def datagram_received(self, data: bytes, sender: tuple[str, int]) -> None:
        self.asked += 1
        cut = any(encoded(name) in data for name in self.too_long)
        self._transport.sendto(answer(data, self.zone, cut), sender)

    async def _stream(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(asyncio.IncompleteReadError):
            length = int.from_bytes(await reader.readexactly(2), "big")
            message = answer(await reader.readexactly(length), self.zone)
            writer.write(len(message).to_bytes(2, "big") + message)


async def main() -> None:
    for address in sys.argv[1].split(","):
        await Server(json.loads(sys.argv[3])).open(address, int(sys.argv[2]))
    print("ready", flush=True)
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(main())

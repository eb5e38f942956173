"""The handover's messages. They travel over the gossip port, encrypted with the gossip key.

State is sent only in responses: the new owner connects to the Node that it knows as the old owner.
"""

from __future__ import annotations

import enum
import os
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Annotated

import msgspec
from msgspec import Meta, Struct

from agent.features.egress.memberlist.messages import UNREADABLE, Port
from agent.net.model import IPAddress

COPY_TIMEOUT = 10.0  # seconds for one attempt of the new owner
COPY_ATTEMPTS = 3  # after which it takes the IP without the remaining state
MOVE_TIMEOUT = 15.0  # seconds for one attempt of the old owner
RETRY_INTERVAL = 1.0  # seconds between pings to an agent that is down
MAX_CONNECTIONS = 100_000  # for each IP
MAX_IPS = 1024  # in a request
PAGE_SIZE = 5_000  # connections in a response
COPY_INTERVAL = 2.0  # seconds between a standby's requests
MAX_COPIED = 20_000  # connections that a standby gets from one owner; they fit into one gossip message
MAX_HELD = 100_000  # connections that a standby holds for all owners

PackedIP = Annotated[bytes, Meta(min_length=4, max_length=16)]
PackedIPs = Annotated[list[PackedIP], Meta(max_length=MAX_IPS)]
Counts = Annotated[dict[PackedIP, Annotated[int, Meta(ge=0)]], Meta(max_length=MAX_IPS)]
Transport = Callable[[str, bytes], Awaitable[bytes | None]]  # see ``Memberlist.request``
ReportLoss = Callable[[IPAddress, str], None]  # records an Event with this message


class HandoverError(Exception):
    """The other agent did not complete a step."""


class Binding(Struct, frozen=True, array_like=True, gc=False):
    """A Pod's connection, and the address and port to which its source is translated."""

    egress_ip: PackedIP
    egress_port: Port
    protocol: int  # 0 for a connection that cannot be transferred
    source: PackedIP
    source_port: Port
    destination: PackedIP
    destination_port: Port
    tcp_state: Annotated[int, Meta(ge=0, le=9)]
    status: int  # conntrack's IPS_* bits
    timeout: int  # seconds

    @property
    def key(self) -> tuple[int, bytes, int, bytes, int]:
        return self.protocol, self.source, self.source_port, self.destination, self.destination_port


class Step(enum.Enum):
    OFFER = "offer"  # the only request of the old owner: these IPs are about to move
    START = "start"  # list all connections
    UPDATE = "update"  # list those that are new or have changed
    RELEASE = "release"  # release the IPs, then list like UPDATE
    NEXT_PAGE = "next-page"
    FINISH = "finish"
    COPY = "copy"  # not part of a move: list the established connections for the standby
    RECOVER = "recover"  # return the standby's copy to an owner that has rebooted


class Request(Struct):
    """A step of a handover. It also acknowledges the previous response."""

    step: Step
    ips: PackedIPs
    nonce: bytes  # the response repeats it, so that it cannot be replayed
    rejected: Counts = {}  # connections that could not be imported so far, by IP


class Response(Struct):
    nonce: bytes
    ips: PackedIPs  # those that the sender hands over; after an offer, those that the receiver already has
    bindings: Annotated[list[Binding], Meta(max_length=PAGE_SIZE)] = []
    remaining: Counts = {}  # connections on further pages, by IP
    copy: Annotated[list[Binding], Meta(max_length=MAX_COPIED)] = []


async def always_responds(peer: str) -> bool:
    return True


async def call(
    transport: Transport, peer: str, step: Step, ips: Iterable[IPAddress], rejected: Mapping[bytes, int] = {}
) -> Response:
    """Send a request to a Node's agent and return the response. Raises HandoverError."""
    request = Request(step, [ip.packed for ip in ips], os.urandom(16), dict(rejected))
    data = await transport(peer, msgspec.msgpack.encode(request))
    if data is None:
        raise HandoverError(f"the agent on {peer} is unreachable or does not support the handover")
    try:
        response = msgspec.msgpack.decode(data, type=Response)
    except UNREADABLE as error:
        raise HandoverError(f"the agent on {peer} sent an invalid response: {str(error)[:200]}") from None
    if response.nonce != request.nonce:
        raise HandoverError(f"the agent on {peer} responded to a different request")
    return response

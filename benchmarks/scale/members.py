"""Simulate the gossip of many Nodes towards one real agent, with one UDP and one TCP socket."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager

from agent.features.egress.memberlist import messages, packets
from agent.features.egress.memberlist.datagrams import Datagrams
from agent.features.egress.memberlist.gossip import Gossip
from agent.features.egress.memberlist.losses import Losses
from agent.features.egress.memberlist.sealing import Keyring
from agent.features.egress.memberlist.streams import Streams
from agent.net.wellknown import GOSSIP_PORT
from tests.support.podnet import inside


@asynccontextmanager
async def simulated(namespace: str, addresses: Mapping[str, str], key: bytes) -> AsyncIterator[None]:
    """Respond for the Nodes in ``addresses``, which must be local to the network namespace."""
    now, keyring, everywhere = time.monotonic(), Keyring(), ("0.0.0.0", GOSSIP_PORT)
    keyring.set_key(key, now)
    (first, address), *others = addresses.items()
    gossip = Gossip(first, (address, GOSSIP_PORT), 1, now)
    for name, address in others:
        gossip.members.alive(messages.Alive(1, name, messages.octets(address), GOSSIP_PORT), now)

    def receive(packet: bytes, sender: messages.Endpoint, now: float) -> None:
        for message in map(messages.decode, packets.unpack(packet)):
            if isinstance(message, messages.Ping):  # a Node receives as many pings as it sends
                replies = messages.Ack(message.seq_no), messages.Ping(message.seq_no, "", message.node)
                datagrams.send((sender, messages.encode(reply)) for reply in replies)

    async with AsyncExitStack() as stack:
        with inside(namespace):
            datagrams = Datagrams(everywhere, keyring, Losses(), receive, lambda: None)
            stack.callback(datagrams.close)
            await stack.enter_async_context(
                Streams(gossip, keyring, Losses(), lambda: None).serving(everywhere)
            )
        yield

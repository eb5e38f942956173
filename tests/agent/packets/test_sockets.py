"""The filter in the kernel: questions for the right addresses, and nothing else, wake the agent."""

from __future__ import annotations

import socket
from collections.abc import Iterator

import pytest

from agent.datapath.openflow.codec.fields import ETH_ARP, ETH_IPV6
from agent.host.sockets import listen_for, open_device
from agent.net.neighbors import NeighborRequest, announcement, answer
from tests.agent.packets.test_neighbors import ARP_REQUEST, MAC, SOLICITATION, packed
from tests.support.ovs import Namespace, unique
from tests.support.patience import stretched
from tests.support.podnet import inside

pytestmark = pytest.mark.lab

MARKER = {ETH_ARP: ARP_REQUEST, ETH_IPV6: SOLICITATION}
TARGET = {ETH_ARP: packed("192.0.2.100"), ETH_IPV6: packed("2001:db8::100")}


@pytest.fixture
def wire() -> Iterator[Namespace]:
    """A namespace with a cable: eth0 has the address MAC, and what is sent from eth1 arrives there."""
    with Namespace(unique("aops")) as namespace:
        namespace.run(
            "ip", "link", "add", "eth0", "address", MAC.hex(":"), "type", "veth", "peer", "name", "eth1"
        )
        for device in ("eth0", "eth1"):
            namespace.run("sh", "-c", f"echo 1 > /proc/sys/net/ipv6/conf/{device}/disable_ipv6")
            namespace.run("ip", "link", "set", device, "up")
        yield namespace


@pytest.mark.parametrize("ethertype", [ETH_ARP, ETH_IPV6])
@pytest.mark.parametrize("others", [0, 1, 499, 2000])
def test_only_questions_for_the_targets_arrive(wire: Namespace, ethertype: int, others: int) -> None:
    question = MARKER[ethertype]
    size = len(TARGET[ethertype])
    targets = [TARGET[ethertype], *(number.to_bytes(size, "big") for number in range(1, others + 1))]
    for_nobody = question.replace(TARGET[ethertype], bytes(size - 1) + b"\xff")
    unwanted = [
        b"\x02\0\0\0\0\x55" + question[6:],  # to another host
        question[:12] + b"\x81\0\0\x07" + question[12:],  # of a VLAN for which there is no device
        announcement(MAC, TARGET[ETH_IPV6]) if ethertype == ETH_IPV6 else b"",
        answer(NeighborRequest(TARGET[ethertype], bytes(size), MAC), MAC),
        *([for_nobody] if others < 255 else []),
    ]
    with inside(wire.path):
        sender, receiver = open_device("eth1"), open_device("eth0", ethertype)
    with sender, receiver:
        receiver.settimeout(stretched(5))
        listen_for(receiver, ethertype, targets)
        for frame in [*filter(None, unwanted), question]:
            sender.send(frame)
        assert receiver.recv(2048) == question
        receiver.setblocking(False)

        listen_for(receiver, ethertype, [])
        sender.send(question)
        with pytest.raises(BlockingIOError):
            receiver.recv(2048)


def test_a_socket_hears_nothing_before_it_is_told_for_what(wire: Namespace) -> None:
    with inside(wire.path):
        sender, receiver = open_device("eth1"), open_device("eth0", ETH_ARP)
    with sender, receiver:
        sender.send(ARP_REQUEST)
        with pytest.raises(BlockingIOError):
            receiver.recv(2048)
        assert receiver.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == 0

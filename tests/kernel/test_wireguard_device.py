"""The agent's WireGuard functions against a real device."""

from base64 import b64encode
from ipaddress import ip_address, ip_network

import pytest

from agent.host import hostevents, wireguard
from agent.host.netlink import Netlink
from tests.support.ovs import Namespace, unique

pytestmark = pytest.mark.kernel


def make(ipr):
    return wireguard.make(ipr, [ip_address("10.0.0.1")], 1420, 51820, "wg")


@pytest.fixture
def run():
    netlink = Netlink(timeout=200)
    with Namespace(unique("wg")) as namespace:
        yield lambda job: netlink.run(job, str(namespace.path))
    netlink.close()


async def test_reconciling_an_unchanged_device_causes_no_address_event(run):
    first = await run(make)
    assert wireguard.PUBLIC_KEY.fullmatch(first[1])
    with await run(lambda _: hostevents.open_network()) as events:
        assert await run(make) == first
        with events.makefile("rb", buffering=0) as file:
            messages = iter(lambda: file.read(hostevents.ENOUGH), None)
            assert hostevents.Kind.ADDRESS not in {hostevents.read_event(each).kind for each in messages}


async def test_peers_are_read_from_a_dump_of_several_messages(run):
    peers = {
        b64encode(bytes([n]) * 32).decode(): wireguard.Peer(
            ip_address("192.0.2.1"), frozenset({ip_network(f"10.1.{n}.0/24")})
        )
        for n in range(1, 251)
    }
    await run(make)
    await run(lambda _: wireguard.set_peers(peers, (), 51820, "wg"))
    assert await run(lambda _: wireguard.read_handshakes("wg")) == dict.fromkeys(peers, 0)

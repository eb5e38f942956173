"""What HostServices keeps on a node: rules, routes and addresses come, go, and come back."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from agent.features.proxy.model import Changes, Frontend, FrontendType
from agent.net.model import IPAddress
from tests.agent.proxy.hostworld import (
    CLIENT_IP,
    EXTERNAL_IP,
    NODE_IP,
    NODE_PORT,
    PORT,
    World,
    connect,
    ip,
    network,
    service,
    world,
)
from tests.support.patience import stretched
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

BOTH = {**service(4), **service(6)}
VERSIONS = pytest.mark.parametrize("version", [4, 6])
NEXT_HOP = "via 169.254.0.253 dev antrea-gw0 onlink"
MANY = 3000  # Services
ALWAYS = {"169.254.0.253 dev antrea-gw0 scope link", f"169.254.0.252 {NEXT_HOP}"}


@pytest.fixture(scope="module")
def there() -> Iterator[World]:
    with world("aoph") as made:
        yield made


async def test_what_somebody_takes_away_comes_back(there: World) -> None:
    def works(timeout: float = 0.3) -> bool:
        return all(
            connect(there.client, address, port, timeout=timeout)
            for version in (4, 6)
            for address, port in ((NODE_IP[version], NODE_PORT), (EXTERNAL_IP[version], PORT))
        )

    node = there.node
    with there.agent() as agent:
        agent.apply(BOTH)
        before = there.routes(4), there.routes(6)
        for command in (
            "nft flush ruleset",
            "nft flush chain inet antrea-proxy nat-prerouting-proxy-all",
            f"nft delete element inet antrea-proxy nodeport {{ tcp . {NODE_PORT} }}",
            "ip -4 route flush proto 98",
            "ip -6 route flush proto 98",
            "ip link set antrea-gw0 down && ip link set antrea-gw0 up"
            " && ip addr add fd00:77:1::1/64 dev antrea-gw0 nodad",
        ):
            assert works(stretched(3)), f"before {command}"
            node.run("sh", "-c", command)
            await eventually(lambda: (there.routes(4), there.routes(6)) == before, in_thread=True)
            await eventually(works, in_thread=True)


async def test_a_change_among_thousands_touches_nothing_else(there: World) -> None:
    """The kernel gives everything that is made anew another number."""

    def numbered() -> set[str]:
        how = ("--handle", "--terse", "--stateless")  # without what the rules have counted
        return set(there.node.run("nft", *how, "list", "table", "inet", "antrea-proxy").splitlines())

    many: Changes = {}
    for number in range(MANY):
        frontends = (
            Frontend(FrontendType.NODE_PORT, None, 20000 + number),
            Frontend(FrontendType.LOAD_BALANCER, ip("198.18.0.0") + number, 80),
        )
        many = {**many, **service(4, *frontends, name=f"s{number}")}
    with there.agent() as agent:
        agent.apply(many)
        assert len(there.routes()) == MANY + len(ALWAYS)
        before = numbered()
        changed = service(4, Frontend(FrontendType.NODE_PORT, None, NODE_PORT), name="s7")
        agent.apply(changed)
        assert len(there.routes()) == MANY + len(ALWAYS) - 1
        assert connect(there.client, NODE_IP[4], NODE_PORT)
        assert numbered() == before
        # What the kernel had to tell of so many changes has not deafened the agent.
        there.node.run("nft", "flush", "ruleset")
        await eventually(lambda: connect(there.client, NODE_IP[4], NODE_PORT, timeout=0.3), in_thread=True)


def test_external_addresses_stay_as_long_as_somebody_needs_them(there: World) -> None:
    shared = Frontend(FrontendType.EXTERNAL_IP, ip("198.51.100.8"), 80)
    first, second = service(4, shared, name="first"), service(4, shared, name="second")
    with there.agent() as agent:
        agent.apply({**first, **second})
        agent.apply(dict.fromkeys(first))
        assert there.routes() == {*ALWAYS, f"198.51.100.8 {NEXT_HOP}"}
        agent.apply(dict.fromkeys(second))
        assert there.routes() == ALWAYS
        assert "198.51.100.8" not in there.rules()


def test_one_route_leads_to_all_cluster_ips(there: World) -> None:
    def cluster_ip(last: str) -> Changes:
        return service(4, Frontend(FrontendType.CLUSTER_IP, ip(last), 80), name=f"at-{last}")

    with there.agent() as agent:
        agent.apply(cluster_ip("10.96.0.1"))
        assert there.routes() == {*ALWAYS, f"10.96.0.1 {NEXT_HOP}"}
        agent.apply(cluster_ip("10.96.3.9"))
        assert there.routes() == {*ALWAYS, f"10.96.0.0/22 {NEXT_HOP}"}
        agent.apply(cluster_ip("10.96.200.1"))
        assert there.routes() == {*ALWAYS, f"10.96.0.0/16 {NEXT_HOP}"}


async def test_node_ports_are_at_all_addresses_without_another_purpose(there: World) -> None:
    links = {"antrea-egress0": "192.0.2.50", "kube-ipvs0": "10.96.0.1", "other": "203.0.113.5"}
    with there.agent() as agent:
        assert agent.apply(BOTH) == [NODE_IP[4], NODE_IP[6]]
        for name, address in links.items():
            there.node.run("ip", "link", "add", name, "type", "bridge")
            there.node.run("ip", "addr", "add", address, "dev", name)
        try:
            await eventually(lambda: connect(there.client, NODE_IP[4], NODE_PORT), in_thread=True)
            await eventually(lambda: "203.0.113.5" in there.rules(), in_thread=True)
            assert agent.apply({}) == [NODE_IP[4], NODE_IP[6], "203.0.113.5"]
        finally:
            for name in links:
                there.node.run("ip", "link", "del", name)


def test_node_port_addresses_as_configured(there: World) -> None:
    with there.agent(node_port_addresses=(network("192.0.2.0/24"),)) as agent:
        assert agent.apply(BOTH) == [NODE_IP[4]]
        assert connect(there.client, NODE_IP[4], NODE_PORT)
        assert not connect(there.client, NODE_IP[6], NODE_PORT, timeout=0.5)
        assert not connect(there.node, "127.0.0.1", NODE_PORT, timeout=0.5)
        assert there.node.run("cat", "/proc/sys/net/ipv4/conf/antrea-gw0/route_localnet").strip() == "0"


def test_addresses_of_nodes_stay_what_they_are(there: World) -> None:
    """Given a Service that has them as external ones: tunnels end there."""
    nodes: tuple[IPAddress, ...] = (ip(NODE_IP[4]), ip(CLIENT_IP[4]))
    frontends = [Frontend(FrontendType.EXTERNAL_IP, each, 80) for each in nodes]
    with there.agent(untouched=nodes) as agent:
        agent.apply(service(4, *frontends))
        assert there.routes() == ALWAYS


def test_a_restart_changes_nothing_before_it_knows_better(there: World) -> None:
    with there.agent() as agent:
        agent.apply(BOTH)
    before = there.rules(), there.routes(4), there.routes(6)
    with there.agent() as agent:
        assert (there.rules(), there.routes(4), there.routes(6)) == before
        agent.apply(service(4, name="other"))
        assert there.routes(4) == before[1]
        assert len(there.routes(6)) == 2
        assert EXTERNAL_IP[6] not in there.rules()


def test_nothing_is_left_when_proxy_all_is_off(there: World) -> None:
    with there.agent() as agent:
        agent.apply(BOTH)
    there.clean()
    assert there.rules() == ""
    assert there.routes(4) == there.routes(6) == set()
    assert "PERMANENT" not in there.node.run("ip", "neigh")
    assert there.node.run("cat", "/proc/sys/net/ipv4/conf/antrea-gw0/route_localnet").strip() == "0"
    there.clean()

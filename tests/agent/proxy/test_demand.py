"""What Services need of the host, against a count of everything after each change."""

from __future__ import annotations

import functools
import ipaddress

from hypothesis import given
from hypothesis import strategies as st

from agent.features.proxy.host_frontends import HostFrontends
from agent.features.proxy.model import BalancedPort, Frontend, FrontendType, PortKey

ip = ipaddress.ip_address

KEYS = st.builds(PortKey, st.just("default"), st.sampled_from("abc"), st.just(""), st.sampled_from([4, 6]))
IPS = {4: [ip("192.0.2.1"), ip("192.0.2.2")], 6: [ip("2001:db8::1"), ip("2001:db8::2")]}


@functools.cache  # building a strategy costs much more than drawing from it
def balanced(key: PortKey) -> st.SearchStrategy[tuple[PortKey, BalancedPort | None]]:
    external = st.sampled_from([FrontendType.EXTERNAL_IP, FrontendType.LOAD_BALANCER])
    frontends = st.one_of(
        st.builds(Frontend, st.just(FrontendType.NODE_PORT), st.none(), st.sampled_from([30001, 30002])),
        st.builds(Frontend, external, st.sampled_from(IPS[key.version]), st.sampled_from([80, 81])),
    )
    protocols = st.sampled_from(["TCP", "UDP"])
    ports = st.builds(BalancedPort, protocols, st.lists(frontends, max_size=4).map(tuple), st.none())
    return st.tuples(st.just(key), st.one_of(st.none(), ports))


@given(st.lists(KEYS.flatmap(balanced), max_size=12))
def test_everything_is_there_that_somebody_needs(changes: list[tuple[PortKey, BalancedPort | None]]) -> None:
    demand = HostFrontends()
    ports: dict[PortKey, BalancedPort | None] = {}
    for key, port in changes:
        demand.put(key, port)
        ports[key] = port
        found = [
            (key.version, port.protocol, frontend)
            for key, port in ports.items()
            if port is not None
            for frontend in port.frontends
        ]
        for version in (4, 6):
            assert set(demand.node_ports[version]) == {
                f"{protocol.lower()} . {each.port}"
                for family, protocol, each in found
                if family == version and each.ip is None
            }
            assert set(demand.external_ips[version]) == {
                str(each.ip) for family, _, each in found if family == version and each.ip is not None
            }


def test_addresses_that_no_load_balancer_can_have_are_left_out() -> None:
    demand = HostFrontends()
    for text in ("127.0.0.1", "169.254.0.252", "169.254.169.254", "0.0.0.0", "224.0.0.1"):
        frontend = Frontend(FrontendType.LOAD_BALANCER, ip(text), 80)
        demand.put(PortKey("default", text, "", 4), BalancedPort("TCP", (frontend,), ()))
    assert not demand.external_ips[4]


def test_a_link_local_load_balancer_address_is_routed_for_ipv4_only() -> None:
    demand = HostFrontends()
    for address in (ip("169.254.100.1"), ip("fe80::1")):
        frontend = Frontend(FrontendType.LOAD_BALANCER, address, 80)
        demand.put(PortKey("default", "web", "", address.version), BalancedPort("TCP", (frontend,), ()))
    assert demand.external_ips == {4: {"169.254.100.1": 1}, 6: {}}

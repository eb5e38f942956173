"""Which addresses the cluster itself needs."""

from __future__ import annotations

from ipaddress import ip_address, ip_network

import pytest

from agent.core.nodes.objects import NodeFacts
from agent.datapath.underlay import ENDS
from agent.features.egress.reserved_ips import ReservedIPs
from agent.net.wellknown import VIRTUAL_IP, VIRTUAL_NODE_IP

NODES = [
    NodeFacts(
        f"n{number}",
        (ip_address(f"192.0.2.{number}"), ip_address(f"2001:db8::{number}")),
        (ip_address(f"198.51.100.{number}"),),
        (ip_network(f"10.0.{number}.0/24"), ip_network(f"2001:db8:{number}::/64")),
    )
    for number in (1, 2)
]


@pytest.mark.parametrize(
    ("address", "owner"),
    [
        ("192.0.2.2", "that of Node n2"),
        ("198.51.100.1", "that of Node n1"),
        ("2001:db8::1", "that of Node n1"),
        ("10.0.1.0", "a pod's on Node n1"),
        ("10.0.2.255", "a pod's on Node n2"),
        ("2001:db8:2::ffff", "a pod's on Node n2"),
        ("192.0.2.3", ""),
        ("10.0.3.0", ""),
        ("169.254.100.1", ""),
        ("2001:db8:2:1::", ""),
        ("::10.0.1.1", ""),
    ],
)
def test_who_has_an_address(address: str, owner: str) -> None:
    assert ReservedIPs(NODES).by(address) == ReservedIPs(NODES).bars(address) == owner
    assert ReservedIPs(()).by(address) == ""


@pytest.mark.parametrize(
    ("address", "kind"),
    [
        ("127.0.0.5", "loopback"),
        ("fe80::1", "link-local"),
        ("224.0.0.5", "multicast"),
        ("ff02::1", "multicast"),
    ],
)
def test_what_every_host_has_is_no_address_for_an_egress(address: str, kind: str) -> None:
    assert ReservedIPs(()).bars(address) == f"a {kind} address"


def test_the_link_local_addresses_of_the_agent_are_reserved() -> None:
    for ip in (VIRTUAL_IP[4], VIRTUAL_NODE_IP[4], *(end.ip for end in ENDS[4])):
        assert "reserved for antrea-agent" in ReservedIPs(()).bars(str(ip))

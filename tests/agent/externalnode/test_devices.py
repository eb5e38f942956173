"""Which interface an ExternalNode means."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from agent.features.externalnode.devices import Device, choose
from agent.features.externalnode.redirect import chains
from agent.host.nft import NftError

DEVICES = [
    Device(f"eth{n}", n, f"02:00:00:00:00:0{n}", 1500, frozenset({ip_address(f"192.0.2.{n}")}))
    for n in (1, 2)
]


@pytest.mark.parametrize(
    ("name", "hosts", "before", "chosen", "problem"),
    [
        ("", [2], "", "eth2", ""),
        ("eth2", [2], "eth1", "eth2", ""),
        ("eth1", [2], "", "eth2", "the addresses are those of eth2, not of eth1"),
        ("eth9", [2], "", "eth2", "the machine has no Ethernet interface named 'eth9'"),
        ("eth9", [9], "", None, "the machine has no Ethernet interface named 'eth9'"),
        ("", [9], "", None, "the machine has no Ethernet interface with the address 192.0.2.9"),
        ("", [9], "eth2", "eth2", "eth2 does not have the address 192.0.2.9"),
        ("", [1, 2], "", "eth1", "eth1 does not have the address 192.0.2.2"),
        ("", [], "", None, "the ExternalNode names no address"),
    ],
)
def test_choice(name: str, hosts: list[int], before: str, chosen: str | None, problem: str) -> None:
    device, said = choose(DEVICES, name, [ip_address(f"192.0.2.{host}") for host in hosts], before)
    assert (device and device.name, said) == (chosen, problem)


def test_a_name_does_not_become_part_of_the_rules() -> None:
    with pytest.raises(NftError, match="rename it"):
        chains(DEVICES[0]._replace(name='a";drop;"'), [], userspace=False)

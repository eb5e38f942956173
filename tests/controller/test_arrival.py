"""With which addresses a Pod may arrive at a machine outside the cluster. tests/e2e has the packets."""

from __future__ import annotations

import json
from ipaddress import ip_address
from typing import Any

import pytest

from apis.antrea.sourcenat import ANNOTATION
from computation.reachability.ends import Address, End
from controller.features.reachability import arrival, source_ips

NEAR, FAR = "192.0.2.200", "198.51.100.7"
NODE, OWN, EGRESS = "192.0.2.1 of Node n", "its own address", "192.0.2.9 of Egress 0"
USUAL = {"masquerade": True, "egress": True}


def end(*ips: str) -> End:
    return End(addresses=tuple(Address(4, int(ip_address(ip))) for ip in ips))


def egress(ip: str = "192.0.2.9", assigned: bool = True) -> dict[str, Any]:
    return {"spec": {"egressIP": ip}, "status": {"egressIP": ip if assigned else ""}}


CASES = {
    "same subnet": (USUAL, [], NEAR, [NODE]),
    "routed": (USUAL, [], FAR, [NODE, "203.0.113.1 of Node n"]),
    "noSNAT": ({"masquerade": False, "egress": False}, [egress()], FAR, [OWN]),
    "another CNI plugin": ({"egress": False}, [], NEAR, [NODE, OWN]),
    "an agent that does not tell": ({}, [egress()], NEAR, [EGRESS, NODE, OWN]),
    "Egress": (USUAL, [egress()], FAR, [EGRESS]),
    "two Egresses": (USUAL, [egress(), egress("192.0.2.8")], FAR, [EGRESS, "192.0.2.8 of Egress 1"]),
    "exceptCIDRs": ({**USUAL, "exceptCIDRs": ["192.0.2.0/24"]}, [egress()], NEAR, [NODE]),
    "other family": (USUAL, [egress("fd00::9")], NEAR, [NODE]),
    "empty pool": (USUAL, [egress("")], NEAR, [NODE]),
    "on no node": (USUAL, [egress(assigned=False)], NEAR, [EGRESS, NODE]),
    "Egress not fetched": (USUAL, [{}], NEAR, ["the IP of Egress 0", NODE]),
    "malformed": ([], [], NEAR, [NODE, "203.0.113.1 of Node n", "10.0.1.1 of Node n", OWN]),
}


@pytest.mark.parametrize(("nat", "egresses", "machine", "expected"), CASES.values(), ids=CASES)
def test_addresses(nat: Any, egresses: list[Any], machine: str, expected: list[str]) -> None:
    agent = {
        "metadata": {"annotations": {ANNOTATION: json.dumps(nat)}},
        "nodeSubnets": ["10.0.1.0/24"],
        "networkInfo": {"transportInterfaceIPs": ["192.0.2.1/24"]},
    }
    named = {str(number): each for number, each in enumerate(egresses)}
    origin = arrival.Origin(end("10.0.1.5"), end("192.0.2.1", "203.0.113.1", "10.0.1.1"), "n", list(named))
    assert list(arrival.possible(origin, source_ips.ways(agent, named, ip_address(machine)))) == expected

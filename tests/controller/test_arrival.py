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


def egress(ip: str = "192.0.2.9", assigned: bool = True, **spec: Any) -> dict[str, Any]:
    return {
        "spec": {"egressIP": ip, **spec},
        "status": {"egressIP": ip, "egressNode": "m"} if assigned else {},
    }


def several(*nodes: str) -> dict[str, Any]:
    """Return an Egress with 192.0.2.9, 192.0.2.8 and so on. The Node "near" is in the Pod's zone."""
    placed = [{"egressIP": f"192.0.2.{9 - at}", "egressNode": node} for at, node in enumerate(nodes)]
    return {"spec": {"egressIPs": [each["egressIP"] for each in placed]}, "status": {"assignments": placed}}


PARTNER = egress("192.0.2.8", destinations=[{"cidr": "198.51.100.0/24", "except": ["198.51.100.8/32"]}])
STRANDED = egress(assigned=False, externalIPPool="p", strictEnforcement=True)
ONLY_DROPS = {"masquerade": True, "egress": False, "strictDrops": True}

CASES = {
    "same subnet": (USUAL, [], NEAR, [NODE]),
    "routed": (USUAL, [], FAR, [NODE, "203.0.113.1 of Node n"]),
    "noSNAT": ({"masquerade": False, "egress": False}, [egress()], FAR, [OWN]),
    "another CNI plugin": ({"egress": False}, [], NEAR, [NODE, OWN]),
    "an agent that does not tell": ({}, [egress()], NEAR, [EGRESS, NODE, OWN]),
    "Egress": (USUAL, [egress()], FAR, [EGRESS]),
    "two Egresses": (USUAL, [egress(), egress("192.0.2.8")], FAR, [EGRESS]),
    "exceptCIDRs": ({**USUAL, "exceptCIDRs": ["192.0.2.0/24"]}, [egress()], NEAR, [NODE]),
    "IPv4-mapped": (USUAL, [egress("::ffff:c000:209")], FAR, [EGRESS]),
    "other family": (USUAL, [egress("fd00::9")], NEAR, [NODE]),
    "empty pool": (USUAL, [egress("")], NEAR, [NODE]),
    "on no node": (USUAL, [egress(assigned=False)], NEAR, [EGRESS]),
    "no eligible node": (USUAL, [egress(assigned=False, externalIPPool="p")], NEAR, [NODE]),
    "destination": (USUAL, [egress(), PARTNER], FAR, ["192.0.2.8 of Egress 1"]),
    "other destination": (USUAL, [PARTNER], NEAR, [NODE]),
    "exception": (USUAL, [egress(), PARTNER], "198.51.100.8", [EGRESS]),
    "several addresses": (USUAL, [several("a", "b", "")], FAR, [EGRESS, "192.0.2.8 of Egress 0"]),
    "own zone": (USUAL, [several("a", "near")], FAR, ["192.0.2.8 of Egress 0"]),
    "the older wins": (USUAL, [several("a"), egress("192.0.2.8")], FAR, [EGRESS]),
    "strict": (USUAL, [STRANDED, egress("192.0.2.8")], FAR, []),
    "strict, other family": (USUAL, [egress("fd00::9", strictEnforcement=True)], FAR, []),
    "strict, exceptCIDRs": ({**USUAL, "exceptCIDRs": ["192.0.2.0/24"]}, [STRANDED], NEAR, [NODE]),
    "strict, Node without Egress IPs": (ONLY_DROPS, [egress(), egress(strictEnforcement=True)], FAR, []),
    "not strict, Node without Egress IPs": (ONLY_DROPS, [egress()], NEAR, [NODE]),
    "strict, another not fetched": (USUAL, [STRANDED, {}], FAR, ["the IP of Egress 1"]),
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
    ways = source_ips.ways(agent, named, ip_address(machine), lambda node: node == "near")
    assert list(arrival.possible(origin, ways)) == expected
    assert ways.dropped == (not expected)

"""Admission of an Egress's address lists and destinations."""

from __future__ import annotations

from typing import Any

import pytest

from apis.antrea.egresses import MAX_ADDRESSES, MAX_CIDRS
from tests.controller.admission.replay import webhooks

Spec = dict[str, Any]
A, B, V6, OUTSIDE, NET = "10.0.0.1", "10.0.0.2", "fd00::1", "10.9.9.9", "192.0.2.0/24"
HOSTS = [f"192.0.2.{number}/32" for number in range(MAX_CIDRS)]


def manifest(kind: str, name: str, spec: Spec) -> Spec:
    return {"apiVersion": "crd.antrea.io/v1beta1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def lists(ips: list[str] | None, *pools: str) -> Spec:
    return {"egressIPs": ips, "externalIPPools": pools or None}


def to(*cidrs: str, but: list[str] | None = None) -> Spec:
    return lists([A, V6]) | {"destinations": [{"cidr": cidr, "except": but} for cidr in cidrs]}


async def review(spec: Spec, stored: Spec | None = None) -> Spec:
    api = {"group": "crd.antrea.io", "version": "v1beta1"}
    request = {
        "kind": api | {"kind": "Egress"},
        "resource": api | {"resource": "egresses"},
        "operation": "UPDATE" if stored else "CREATE",
        "object": manifest("Egress", "e", spec | {"appliedTo": {"podSelector": {}}}),
        "oldObject": stored and manifest("Egress", "e", stored),
    }
    cidrs = {"p": "10.0.0.0/24", "q": "fd00::/120"}
    pools = [manifest("ExternalIPPool", name, {"ipRanges": [{"cidr": cidr}]}) for name, cidr in cidrs.items()]
    async with webhooks({}, pools) as server:
        return await server.review("/validate/egress", request)


@pytest.mark.parametrize(
    "spec",
    [
        lists(["", V6, "", A], "p", "q", "p", "p", "later"),
        lists([], *"p" * MAX_ADDRESSES),
        to("0.0.0.0/0", "::/0", NET, "192.0.2.7/25"),
        to("0.0.0.0/0", NET, but=HOSTS[:1]),
        to(NET, but=HOSTS[1:]),
        to(NET, "::/0") | lists(None, "p", "q"),
        to("::/0") | lists(None, "later"),
    ],
)
async def test_a_valid_spec_passes_without_warnings(spec: Spec) -> None:
    assert await review(spec) == {"allowed": True}


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        (lists(None, *"p" * 17), "externalIPPools has 17 entries, but the limit is 16"),
        (lists([f"10.0.0.{n}" for n in range(17)]), "egressIPs has 17 entries"),
        (lists([V6, A, "FD00:0::1"]), "egressIPs[2]: fd00::1 is a duplicate"),
        (lists([A, f"::ffff:{A}"]), f"egressIPs[1]: {A} is a duplicate"),
        (lists([f"::ffff:{A}"]), f"egressIPs[0]: ::ffff:{A} is an IPv4-mapped"),
        (lists([A, "224.0.0.1"]), "egressIPs[1]: 224.0.0.1 cannot be a source address"),
        (lists([A, "010.0.0.1"]), "egressIPs[1]: '010.0.0.1' is not an IP address"),
        (lists([A, B], "p", ""), "externalIPPools[1] is empty"),
        (lists([A, ""]), "egressIPs[1] is empty and has no pool"),
        (lists([A, B], "p"), "egressIPs[1] has no pool"),
        (lists([]), "egressIPs and spec.externalIPPools have no entries"),
        ({"externalIPPools": []}, "egressIPs and spec.externalIPPools have no entries"),
        (lists(None, "p") | {"egressIP": A}, "egressIP cannot be combined with spec.externalIPPools"),
        (lists([A]) | {"externalIPPool": "p"}, "externalIPPool cannot be combined with spec.egressIPs"),
        (lists([A, B], "p", "q"), f"egressIPs[1]: IP {B} is not within the IP range"),
        (lists([A], "later"), "egressIPs[0]: ExternalIPPool later does not exist"),
        (to(), "destinations is empty"),
        (to(NET, but=HOSTS), "destinations has 101 CIDRs including exceptions, but the limit is 100"),
        (to(NET, A), f"destinations[1].cidr: '{A}' is not a CIDR"),
        (to("::ffff:10.0.0.0/104"), "destinations[0].cidr: ::ffff:10.0.0.0/104 is an IPv4-mapped"),
        (to(NET, "192.0.2.7/24"), f"destinations[1].cidr: {NET} is a duplicate"),
        (to(NET, but=[""]), "destinations[0].except[0]: '' is not a CIDR"),
        (to(NET, but=HOSTS[:1] * 2), "destinations[0].except[1]: 192.0.2.0/32 is a duplicate"),
        *(
            (to(NET, but=[cidr]), f"destinations[0].except[0]: {cidr} is not strictly inside {NET}")
            for cidr in (NET, "192.0.2.0/23", "10.0.0.0/30", "::c000:200/126")
        ),
    ],
)
async def test_an_error_names_its_field_unless_it_is_already_stored(spec: Spec, message: str) -> None:
    verdict = await review(spec)
    assert not verdict["allowed"]
    assert verdict["message"].startswith(f"spec.{message}")
    assert await review(spec, lists([A])) == verdict
    assert (await review(spec, spec))["allowed"]


@pytest.mark.parametrize(
    ("stored", "spec"),
    [
        (lists([A, OUTSIDE], "p", "q"), lists([OUTSIDE, A], "q", "p")),
        ({"egressIP": OUTSIDE, "externalIPPool": "p"}, lists(["", OUTSIDE], "q", "p")),
        # The controller makes these writes.
        (lists([OUTSIDE], "p", "p"), lists([OUTSIDE, A], "p", "p")),
        (lists([A], "deleted"), lists([""], "deleted")),
        (lists(None, "", "p"), lists(["", A], "", "p")),
        (lists(None, *"p" * 17), lists([f"10.0.0.{n + 1}" for n in range(17)], *"p" * 17)),
    ],
)
async def test_an_update_without_new_errors_passes(stored: Spec, spec: Spec) -> None:
    assert await review(spec, stored) == {"allowed": True}


@pytest.mark.parametrize("addresses", [lists([A]), lists(None, "p"), lists(None) | {"egressIP": A}])
async def test_a_destination_family_without_an_address_gets_one_warning(addresses: Spec) -> None:
    verdict = await review(to(NET, "fd01::/64", "fd02::/64") | addresses)
    [warning] = verdict["warnings"]
    assert verdict["allowed"]
    assert warning.startswith("spec.destinations[1].cidr is IPv6, but the Egress can have no IPv6 address")


@pytest.mark.parametrize(
    ("ip", "warning"), [("::ffff:a00:1", f"write it as {A}"), ("224.0.0.1", "cannot be a source address")]
)
async def test_an_ip_that_the_lists_refuse_gets_a_warning_in_the_singular_field(
    ip: str, warning: str
) -> None:
    verdict = await review({"egressIP": ip})
    assert verdict["allowed"]
    assert warning in verdict["warnings"][0]

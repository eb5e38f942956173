"""Overlapping address ranges cause admission warnings and health findings."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from apis.antrea.health import ANNOTATION
from client.resources import CONTROLLER_INFOS, EXTERNAL_IP_POOLS, NODES
from tests.controller.admission.replay import review, webhooks
from tests.controller.control_plane import ControlPlane
from tests.support.ippools import ip_pool
from tests.support.waiting import API_ERRORS, eventually

TWO_OWNERS = ", so an address can have two owners"
SERVICE_CIDR = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "ServiceCIDR",
    "metadata": {"name": "more"},
    "spec": {"cidrs": ["10.200.0.0/16"]},
}


def external_pool(name: str, cidr: str) -> dict[str, Any]:
    head = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "ExternalIPPool", "metadata": {"name": name}}
    return head | {"spec": {"ipRanges": [{"cidr": cidr}], "nodeSelector": {}}}


def node(name: str, cidr: str, *addresses: str) -> dict[str, Any]:
    status = {"addresses": [{"type": "InternalIP", "address": each} for each in addresses]}
    spec = {"podCIDR": cidr, "podCIDRs": [cidr]}
    return {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "spec": spec, "status": status}


@pytest.mark.parametrize(
    ("pool", "overlap"),
    [
        (ip_pool("new", "10.1.0.9", 2, "10.1.0.1/24"), "range 10.1.0.0/24 of ExternalIPPool egress"),
        (external_pool("new", "10.2.0.0/24"), "range 10.2.0.2-10.2.0.3 of IPPool servers"),
        (external_pool("new", "10.2.0.4/30"), None),
        (ip_pool("servers", "10.2.0.2", 2, "10.2.0.1/24"), None),
    ],
)
async def test_a_pool_that_overlaps_one_of_the_other_kind_gets_a_warning(
    pool: dict[str, Any], overlap: str | None
) -> None:
    existing = [external_pool("egress", "10.1.0.0/24"), ip_pool("servers", "10.2.0.2", 2, "10.2.0.1/24")]
    async with webhooks({"AntreaIPAM": True}, existing) as served:
        verdict = await served.review(f"/validate/{pool['kind'].lower()}", creation(pool))
    assert verdict["allowed"]
    found = [each.partition(" overlaps the ")[2] for each in verdict.get("warnings", ())]
    assert found == ([overlap + TWO_OWNERS] if overlap else [])


def creation(pool: dict[str, Any]) -> dict[str, Any]:
    head = {"kind": {"kind": pool["kind"]}, "resource": {}, "name": pool["metadata"]["name"]}
    return head | {"operation": "CREATE", "object": pool}


@pytest.mark.daemons
async def test_overlaps_with_nodes_and_services_are_reported_until_they_end(tmp_path: Path) -> None:
    async def causes() -> list[str]:
        [info] = (await plane.json(CONTROLLER_INFOS.path()))["items"] or [{"metadata": {}}]
        report = json.loads(info["metadata"].get("annotations", {}).get(ANNOTATION, "{}"))
        found = (each for each in report.get("findings", ()) if each["component"] == "address-overlap")
        return sorted(each["cause"].partition(", so ")[0] for each in found)

    async def warnings() -> list[str]:
        body = review(creation(ip_pool("new", "10.200.0.2", 2, "10.200.0.1/24")))
        answer = await plane.direct.request("POST", "/validate/ippool", body=body)
        return list(answer.json()["response"].get("warnings", ()))

    plane = ControlPlane(tmp_path)
    try:
        await plane.start_api()
        await plane.bootstrap()
        await plane.create(
            node("a", "10.10.0.0/24", "192.0.2.1", "10.10.0.1"),  # the second address is its gateway's
            node("b", "10.10.1.0/24", "192.0.2.2"),
            node("c", "10.10.2.0/24", "10.10.1.7"),
            SERVICE_CIDR,
            external_pool("egress", "10.200.9.0/24"),
            ip_pool("pods", "10.10.2.10", 2, "10.10.2.1/24"),
            ip_pool("apart", "192.0.2.10", 2, "192.0.2.254/24"),
        )
        await plane.start_controller(featureGates={"AntreaIPAM": True})
        expected = [
            "The Pod CIDR 10.10.1.0/24 of Node b overlaps the address 10.10.1.7 of Node c",
            "The range 10.10.2.10-10.10.2.11 of IPPool pods overlaps the Pod CIDR 10.10.2.0/24 of Node c",
            "The range 10.200.9.0/24 of ExternalIPPool egress overlaps the Service range 10.200.0.0/16",
        ]
        await eventually(causes, equals=expected, ignoring=API_ERRORS)
        overlap = "the range 10.200.0.2-10.200.0.3 of IPPool new overlaps the Service range 10.200.0.0/16"
        assert await warnings() == [overlap + TWO_OWNERS]
        await plane.kube.delete(EXTERNAL_IP_POOLS.path("egress"))
        await plane.kube.delete(NODES.path("c"))
        await eventually(causes, equals=[], ignoring=API_ERRORS)
    finally:
        await plane.end()

"""The objects that prevent a rollback to upstream Antrea."""

from __future__ import annotations

import asyncio
import copy
from pathlib import Path

import pytest

from antctl.api import mode
from antctl.api.session import Session
from antctl.install.settings import Settings
from antctl.kube import manifests
from antctl.kube.client import CONFIG, Kube
from antctl.migrate.plan import Plan
from antctl.migrate.upstream_features import describe_rollback
from client.resources import EGRESSES
from tests.controller.control_plane import ControlPlane

CRD = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/egresses.crd.antrea.io"


@pytest.mark.daemons
async def test_egress_fields_that_upstream_does_not_implement_are_named(tmp_path: Path) -> None:
    newer = {"destinations": [{"cidr": "192.0.2.0/24"}], "strictEnforcement": True}
    crd = manifests.own_objects([manifests.CRDS])[CRD]
    saved = {CONFIG: {}, CRD: copy.deepcopy(crd)}
    for version in saved[CRD]["spec"]["versions"]:
        for field in newer:
            version["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"].pop(field, None)
    plane, plan = ControlPlane(tmp_path), Plan("Roll back", checks_packets=False)
    try:
        await plane.start_api()
        await plane.bootstrap()
        for name, spec in {
            "single": {"externalIPPool": "p"},
            "zones": {"egressIPs": ["10.0.0.1"], "externalIPPools": ["p", "q"]},
            "partner": {"externalIPPool": "p", **newer},
        }.items():
            egress = {"apiVersion": EGRESSES.api_version, "kind": "Egress", "metadata": {"name": name}}
            await plane.create(egress | {"spec": {"appliedTo": {}, **spec}})
        kube = Kube(Session(mode.current(), str(tmp_path / "api/kubeconfig")))
        await asyncio.to_thread(describe_rollback, kube, saved, [crd], Settings({}), plan)
    finally:
        await plane.end()
    assert [text.partition(". ")[0] for text in plan.obstacles] == [
        "Upstream would ignore spec.egressIPs, spec.externalIPPools of the Egress zones",
        "Upstream would ignore spec.destinations, spec.strictEnforcement of the Egress partner",
    ]

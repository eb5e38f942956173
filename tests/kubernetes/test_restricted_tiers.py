"""Restricted Tiers on a real kube-apiserver, set up as the manual describes."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from apis.antrea.tiers import RESTRICTED_LABEL
from apis.kubernetes.enforcement import ANNOTATION, AUDIT, END, KEEP, OPEN_CONNECTIONS
from client.resources import CLUSTER_POLICIES, POLICIES, TIERS
from tests.controller.admission import end_to_end
from tests.docs.pages import code
from tests.docs.reader import Reader
from tests.kubernetes import binaries
from tests.kubernetes.accounts import ALLOWED, account, attempt, kubernetes_api, namespace
from tests.kubernetes.cluster import Cluster
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(600)]

RESTRICTED = "may not use the restricted Tier"


def policy(tier: str, space: str, name: str = "new") -> dict[str, Any]:
    spec = {"priority": 1, "appliedTo": [{"podSelector": {}}], "ingress": [{"action": "Allow"}]}
    return {
        "apiVersion": POLICIES.api_version,
        "kind": "NetworkPolicy" if space else "ClusterNetworkPolicy",
        "metadata": {"name": name, "namespace": space},
        "spec": {**spec, "tier": tier} if tier else spec,
    }


async def test_a_restricted_tier_requires_the_verb_use(cluster: Cluster, tmp_path: Path) -> None:
    async with end_to_end.installed(tmp_path, cluster) as plane:
        await end_to_end.start(plane)
        await plane.create(namespace("shop"), account("shop", "deployer"))
        cluster.kubectl(
            "create", "clusterrolebinding", "e", "--clusterrole=edit", "--serviceaccount=shop:deployer"
        )
        team = kubernetes_api(cluster, await cluster.token("shop", "deployer"))

        async def create(tier: str, space: str = "shop") -> str:
            path = POLICIES.path(namespace=space) if space else CLUSTER_POLICIES.path()
            return await attempt(team, "POST", path, policy(tier, space), dryRun="All")

        async def becomes(expected: str, tier: str, space: str = "shop") -> None:
            async def check() -> bool:
                return expected in await create(tier, space)

            await eventually(check, f"a policy in {tier!r} gets {expected!r}", ignoring=API_ERRORS)

        await becomes(ALLOWED, "emergency")
        await plane.create(policy("emergency", "shop", "early"), policy("application", "shop", "late"))
        Reader(tmp_path, cluster.kubeconfig, [binaries.require("kubectl").parent]).follow(
            "tasks/restricted-tiers.md"
        )
        [grant] = code("tasks/restricted-tiers.md", "Let a team use a Tier", "yaml")
        cluster.kubectl("apply", "-f", "-", input=grant)

        await becomes(f"{RESTRICTED} platform in Namespace default", "platform", "default")
        await becomes(f"{RESTRICTED} platform at the cluster scope", "platform", "")
        await becomes(ALLOWED, "platform")
        for tier in ("emergency", "Emergency", "securityops"):
            assert f"{RESTRICTED} {tier.lower()} in Namespace shop" in await create(tier)
        assert await create("") == await create("baseline") == ALLOWED
        await plane.create(policy("emergency", "shop", "of-the-administrator"))

        for name, patch, expected in (
            ("late", {"spec": {"tier": "emergency"}}, RESTRICTED),
            ("early", {"spec": {"priority": 2}}, RESTRICTED),
            ("early", {"metadata": {"annotations": {ANNOTATION: AUDIT}}}, RESTRICTED),
            ("early", {"metadata": {"annotations": {OPEN_CONNECTIONS: END}}}, RESTRICTED),
            ("early", {"metadata": {"annotations": {OPEN_CONNECTIONS: KEEP}}}, ALLOWED),
            ("early", {"metadata": {"labels": {"a": "b"}}}, ALLOWED),
            ("early", {"spec": {"tier": "application"}}, ALLOWED),
        ):
            assert expected in await attempt(team, "PATCH", POLICIES.path(name, "shop"), patch), patch

        metadata = {"name": "own", "labels": {RESTRICTED_LABEL: "yes"}}
        await plane.create(
            {"apiVersion": TIERS.api_version, "kind": "Tier", "metadata": metadata, "spec": {"priority": 7}}
        )
        assert RESTRICTED in await create("own"), "a new Tier is never open, even briefly"
        for value, expected in (("true", RESTRICTED), ("false", ALLOWED)):
            await plane.kube.patch(
                TIERS.path("application"), {"metadata": {"labels": {RESTRICTED_LABEL: value}}}
            )
            await becomes(expected, "")

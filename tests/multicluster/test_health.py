"""antctl status and the web UI show the findings that antrea-mc-controller publishes on its Lease."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import yaml

from antctl.api.mode import current
from antctl.api.session import Session
from antctl.health import addons
from antctl.kube.client import Kube
from antctl.status.reporting import Report, run_checks, to_text
from antctl.ui.overview.findings import of_report
from apis.multicluster.names import CONTROLLER, MEMBER_NAMESPACE
from client.leaderelection.lease import Leadership
from client.resources import CLUSTER_SETS, LEASES
from lab import bootstrap
from runtime.tasks import Supervisor
from tests.lab.api.process import ROOT
from tests.multicluster.clusters import Cluster, ClusterSet, reserved_port, token_of
from tests.support.waiting import eventually

pytestmark = [pytest.mark.daemons, pytest.mark.timeout(600)]

LEASE = LEASES.path(CONTROLLER, MEMBER_NAMESPACE)


async def client_for(cluster: Cluster, account: str, directory: Path) -> Kube:
    """Return a client for a ServiceAccount. Only ``antctl`` has a role, which is that of deploy/."""
    access = list(yaml.safe_load_all((ROOT / "deploy/base/access-antctl.yaml").read_text()))
    own = {
        "apiVersion": "v1",
        "kind": "ServiceAccount",
        "metadata": access[0]["metadata"] | {"name": account},
    }
    await bootstrap.install(cluster.client, [own, *access[1:]])
    config = yaml.safe_load((cluster.api.state / "kubeconfig").read_text())
    config["users"][0]["user"] = {"token": token_of(cluster.api, MEMBER_NAMESPACE, account)}
    (directory / account).write_text(yaml.safe_dump(config))
    return Kube(Session(current(), str(directory / account)))


async def expect(kube: Kube, states: str, text: str = "") -> Report:
    report: Report = {}

    def matches() -> bool:
        nonlocal report
        report = run_checks(kube, addons.checks())
        found = report.get("Multi-cluster")
        return bool(found and found.state in states.split() and text in " ".join(to_text(report).split()))

    await eventually(matches, lambda: report, timeout=150, interval=1, in_thread=True)
    return report


async def test_a_failure_is_shown_until_another_process_holds_the_lease(
    clusters: ClusterSet, tmp_path: Path
) -> None:
    east = clusters.east
    kube = await client_for(east, "antctl", tmp_path)
    await east.stop()
    await east.client.delete(LEASES.path(namespace=MEMBER_NAMESPACE))
    await expect(kube, "Unknown", "no antrea-mc-controller was found")
    async with east.process() as process:
        await expect(kube, "OK Warning")  # after a minute, it warns that Antrea's CRDs are missing
        with reserved_port() as closed:
            leader = {"clusterID": "leader", "server": f"https://{closed}", "secret": "token"}
            await east.patch(CLUSTER_SETS, "set", spec={"leaders": [leader]})
            report = await expect(kube, "Problem", closed.partition(":")[2])
        assert ("bad", "antrea-mc-controller in kube-system") in {(f.tone, f.who) for f in of_report(report)}
        process.kill()

    past = (datetime.now(UTC) - timedelta(minutes=4)).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    await east.client.patch(LEASE, {"spec": {"renewTime": past}})
    await expect(kube, "Problem", "It has not reported for")

    # An older release renews the Lease in this way, and leaves the annotation.
    tasks = Supervisor()
    tasks.start("leadership", Leadership(east.client, MEMBER_NAMESPACE, "", CONTROLLER).run)
    try:
        await expect(kube, "Unknown", "findings not read")
    finally:
        await tasks.close()

    await east.delete(CLUSTER_SETS, "set")
    assert await asyncio.to_thread(run_checks, kube, addons.checks()) == {}


async def test_a_user_without_rights_learns_what_was_not_checked(
    clusters: ClusterSet, tmp_path: Path
) -> None:
    report = await expect(await client_for(clusters.east, "guest", tmp_path), "Unknown", "cannot list")
    assert "Flow aggregator" not in report, "the cluster does not serve its API"

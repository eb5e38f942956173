"""Status warns of an agent that has no gossip key, and of one that cannot poll conntrack.

Each takes a minute to be reported, so the lab has both from the start.
"""

from __future__ import annotations

import asyncio
import base64
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from client.resources import SECRETS
from lab.apply import Applier
from lab.handle import Lab
from tests.e2e.test_drop_reasons import antctl
from tests.e2e.test_restarts import kill_and_wait
from tests.support.findings import published
from tests.support.lab import running_lab
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

NODE, SECRET, TIMEOUT = "node-1", "antrea-memberlist-keys", 150.0


def control_socket(lab: Lab) -> Path:
    directory = Path(lab.node_environment(NODE)["OVS_RUNDIR"])
    return directory / f"ovs-vswitchd.{(directory / 'ovs-vswitchd.pid').read_text().strip()}.ctl"


async def spoil_gossip_key(lab: Lab) -> None:
    metadata, keys = {"name": SECRET, "namespace": "kube-system"}, base64.b64encode(b"no key").decode()
    async with lab.client() as client:
        await Applier(client).apply(
            {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"keys": keys}}
        )


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("warn", nodes=1, flows=True) as made:
        asyncio.run(spoil_gossip_key(made))
        kill_and_wait(made, f"{NODE}/antrea-agent")  # a running agent keeps its key
        control_socket(made).unlink()
        yield made


async def test_invalid_gossip_key_is_reported_until_the_secret_is_deleted(lab: Lab) -> None:
    findings = partial(published, lab, NODE, "memberlist")
    [(severity, cause)] = await eventually(findings, timeout=TIMEOUT)
    assert (severity, "has no valid gossip key" in cause) == ("warning", True)
    assert f"delete the Secret {SECRET}" in antctl(lab, "status", "-o", "json")
    async with lab.client() as client:
        await client.request("DELETE", SECRETS.path(SECRET, "kube-system"))
    await eventually(findings, equals=[], timeout=TIMEOUT)


async def test_failing_conntrack_polls_are_reported_until_ovs_restarts(lab: Lab) -> None:
    polls = {
        "conntrack": "The size of the conntrack table of Open vSwitch is unknown",
        "flow-export": "Connections cannot be read for flow export",
    }

    async def warnings(component: str) -> list[str]:
        """Reconcilers that need the socket can report failures too."""
        return [cause for severity, cause in await published(lab, NODE, component) if severity == "warning"]

    for component, subject in polls.items():
        [cause] = await eventually(partial(warnings, component), timeout=TIMEOUT)
        assert cause.startswith(subject)
        assert f"{control_socket(lab)}: No such file or directory" in cause
    assert await published(lab, NODE, "ovsdb") == [], "only the version of Open vSwitch is unknown"
    assert "restart Open vSwitch" in antctl(lab, "status", "-o", "json")
    lab.kill(f"{NODE}/ovs-vswitchd")
    for component in polls:
        await eventually(partial(published, lab, NODE, component), equals=[], timeout=TIMEOUT)

"""The bandwidth annotations of Pods on the userspace datapath."""

from __future__ import annotations

import asyncio
import json
import subprocess
from collections.abc import AsyncIterator
from dataclasses import dataclass

import pytest

from agent.features.bandwidth.annotations import EGRESS, INGRESS
from agent.features.bandwidth.feature import FILE
from apis.antrea.drops import DropReason
from client.resources import PODS
from client.rest import RestClient
from lab import pods
from lab.apply import Applier
from lab.handle import Lab
from lab.inventory import LabPod
from tests.agent.bandwidth.traffic import flood
from tests.e2e.test_restarts import kill_and_wait
from tests.support.drops import counted
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("ipv4"), pytest.mark.timeout(600)]

NODE, RATE = "node-1", 100_000
AGENT, SWITCH = f"{NODE}/antrea-agent", f"{NODE}/ovs-vswitchd"


@dataclass
class Pair:
    """A Pod that starts with both limits, and a peer without any."""

    lab: Lab
    client: RestClient
    pod: LabPod
    peer: LabPod

    async def limited(self) -> set[str] | None:
        """Return the directions that are within RATE, or None if one passes nothing."""
        directions = {EGRESS: (self.pod, self.peer), INGRESS: (self.peer, self.pod)}
        transfers = {
            name: await asyncio.to_thread(flood, source.netns, target.netns, target.ips[0])
            for name, (source, target) in directions.items()
        }
        if not all(each.received for each in transfers.values()):
            return None
        return {name for name, each in transfers.items() if each.is_within(RATE)}

    async def assert_limited(self) -> None:
        """Check the first traffic that passes."""
        assert await eventually(self.limited) == {EGRESS, INGRESS}

    async def annotate(self, annotations: dict[str, str | None]) -> None:
        path = PODS.path(self.pod.name, self.pod.namespace)
        await self.client.patch(path, {"metadata": {"annotations": annotations}})

    def meters(self) -> int:
        command = ["ovs-ofctl", "-O", "OpenFlow15", "dump-meters", "br-int"]
        return self.lab.run_on_node(NODE, command, check=False).stdout.count("kbps")

    def saved(self) -> list[dict[str, object]]:
        return json.loads((self.lab.directory.node(NODE).run / FILE).read_text())["items"]


@pytest.fixture
async def pair(lab: Lab) -> AsyncIterator[Pair]:
    limited, peer = pods.pod("default/limited", node=NODE), pods.pod("default/unlimited", node=NODE)
    limited["metadata"]["annotations"] = {EGRESS: "100k", INGRESS: "100k"}
    async with lab.client() as client:
        applier, ready = Applier(client), []
        for document in (peer, limited):
            await applier.apply(document)
            ready += await lab.wait_pods_ready(client, [f"default/{document['metadata']['name']}"])
        pair = Pair(lab, client, ready[1], ready[0])
        yield pair
        for document in (peer, limited):
            await applier.delete(document)
        await eventually(lambda: (pair.meters(), pair.saved()), equals=(0, []), in_thread=True)


async def test_limits_hold_from_the_start_and_follow_the_annotations(lab: Lab, pair: Pair) -> None:
    assert pair.meters() == 2
    await pair.assert_limited()
    await eventually(lambda: counted(lab, NODE)[DropReason.POD_BANDWIDTH], in_thread=True)

    # With NET_ADMIN, the Pod can change only its own end of the veth pair.
    replace_qdisc = ["tc", "qdisc", "replace", "dev", "eth0", "root", "pfifo"]
    await asyncio.to_thread(subprocess.check_call, ["nsenter", f"--net={pair.pod.netns}", *replace_qdisc])
    await pair.annotate({EGRESS: "10Mbps", INGRESS: None})

    async def notes() -> list[str]:
        events = json.loads(await pair.client.get("/api/v1/namespaces/default/events"))["items"]
        return [each["message"] for each in events if each["reason"] == "InvalidBandwidth"]

    (note,) = await eventually(notes)
    assert f"{EGRESS} is ignored, because '10Mbps'" in note
    await eventually(pair.limited, equals={EGRESS})


async def test_limits_survive_restarts_and_upgrades(lab: Lab, pair: Pair) -> None:
    await eventually(pair.saved, ignoring=(FileNotFoundError,))
    await asyncio.to_thread(kill_and_wait, lab, SWITCH)
    await pair.assert_limited()

    await asyncio.to_thread(lab.stop_process, AGENT, 0.0)
    await asyncio.to_thread(lab.stop_process, "api")
    try:
        await asyncio.to_thread(kill_and_wait, lab, SWITCH)
        await asyncio.to_thread(lab.start_process, AGENT)
        await pair.assert_limited()
    finally:
        await asyncio.to_thread(lab.start_process, "api")

    # An earlier release leaves neither meters nor a file.
    await asyncio.to_thread(lab.stop_process, AGENT, 0.0)
    (lab.directory.node(NODE).run / FILE).unlink()
    await asyncio.to_thread(kill_and_wait, lab, SWITCH)
    await asyncio.to_thread(lab.start_process, AGENT)
    await eventually(pair.meters, equals=2, in_thread=True)
    await eventually(pair.limited, equals={EGRESS, INGRESS})

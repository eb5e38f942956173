"""WireGuard between the gateways of two clusters, on the kernel datapath."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent.features.multicluster.wireguard import DEVICE
from client.resources import CLUSTER_INFO_IMPORTS, GATEWAYS
from lab.probing import Outcome
from tests.e2e.multicluster import traffic
from tests.e2e.multicluster.gateways import check_direct_path, check_translated_path
from tests.e2e.multicluster.guards import leaked
from tests.e2e.multicluster.testbed import open_bed, running_clusterset
from tests.support.waiting import eventually

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(900)]


async def test_wireguard_encrypts_both_paths_and_fails_closed(tmp_path: Path) -> None:
    config = tmp_path / "agent.conf"
    config.write_text("multicluster: {trafficEncryptionMode: wireGuard}\n")
    with running_clusterset(
        nodes=1, datapath="kernel", traffic_mode="noEncap", agent_config=config
    ) as clusters:
        async with open_bed(clusters) as bed:
            lab, wire = bed.lab(1), traffic.capture(bed, 1, "node-1")
            east, west = await bed.pod(1, "east"), await bed.pod(2, "west")
            await traffic.wait_connected(bed, (1, 1))
            await check_direct_path(bed, [east], [west])

            assert await leaked(bed, [lab.node_netns("node-1")], west.ips[:1]) == set()

            async def link(name: str) -> str:
                return await traffic.run_on(lab, "node-1", "ip", "link", "show", *name.split())

            uplink, device, pods = [
                int((await link(name)).split()[4]) for name in ("eth0", DEVICE, "antrea-gw0")
            ]
            assert (uplink - device, uplink - pods) == (60, 110)

            async def measured() -> int | None:
                return traffic.report((await traffic.gateways(bed, 1))[0])["peers"][0]["mtu"]

            await eventually(measured, equals=pods, timeout=90)

            # Without its device and agent, the gateway sends nothing in the clear. Then it gets a new key.
            lab.kill("node-1/antrea-agent", "SIGSTOP")
            await traffic.run_on(lab, "node-1", "ip", "link", "delete", DEVICE)
            await traffic.run_on(lab, "node-1", "ip", "route", "add", "248.0.0.0/6", "via", "172.31.0.254")
            assert not (await bed.probe(east, west)).passed
            lab.kill("node-1/antrea-agent", "SIGCONT")
            await bed.expect(east, west)

            await check_translated_path(bed, [east], [west], source="10.96.0.0")
            frames = list(traffic.drain(wire))
            ports = {
                int.from_bytes(each[36:38]) for each in frames if each[12:14] + each[23:24] == b"\x08\x00\x11"
            }
            assert 51821 in ports
            assert 6081 not in ports
            assert not any(b"payload payload" in each for each in frames)

            # Without the peer's key, its ranges lose their routes and keep their guard.
            imported = CLUSTER_INFO_IMPORTS.path("cluster-2-clusterinfo", "kube-system")
            await bed.clients[1].patch(imported, {"spec": {"wireGuard": None}})
            await bed.expect(east, west, Outcome.TIMEOUT)
            senders = [east.netns, lab.node_netns("node-1")]
            assert await leaked(bed, senders, [west.ips[0], "10.97.0.9"]) == set()

            async def removed() -> bool:
                tables = await traffic.run_on(lab, "node-1", "nft", "list", "tables")
                return DEVICE not in await link("") and "multicluster" not in tables

            await bed.clients[1].delete(GATEWAYS.path("node-1", "kube-system"))
            await eventually(removed, "the removal of the device and the table", timeout=90)

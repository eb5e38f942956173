"""Failures in a ClusterSet. Throughout each, a denied client keeps sending and must never get through."""

from __future__ import annotations

import asyncio
import re
import threading
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress

from apis.multicluster.names import MEMBER_NAMESPACE
from client.resources import CLUSTER_SETS
from lab.addressing import API_PORT, underlay_cidr
from lab.inventory import LabPod
from lab.probing import Outcome
from tests.e2e.multicluster import traffic
from tests.e2e.multicluster.gateways import deny, expect_backends, start_pods
from tests.e2e.multicluster.testbed import Bed
from tests.e2e.multicluster.traffic import NODES, PORT, Connection
from tests.e2e.test_restarts import list_messages, wait_until_flows_settle
from tests.support.waiting import eventually


@asynccontextmanager
async def denied_traffic(bed: Bed, server: LabPod, node: str = "node-1") -> AsyncIterator[None]:
    """Send from a Pod of cluster 1 that a stretched policy denies to ``server`` in cluster 2."""
    client = await bed.pod(1, "denied", node)
    await bed.expect(client, server)
    await deny(
        bed, "Reject", **{"from": [{"podSelector": {"matchLabels": client.labels}, "scope": "ClusterSet"}]}
    )
    await bed.expect(client, server, Outcome.REFUSED)  # a timeout could also mean a busy machine
    sender, receiver = traffic.udp_socket(bed, client.netns), traffic.udp_socket(bed, server.netns, PORT)
    done = threading.Event()

    def send() -> None:
        while not done.wait(0.02):
            with suppress(OSError):  # its node may be off
                sender.sendto(b"denied", (server.ips[0], PORT))

    thread = threading.Thread(target=send)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
    assert list(traffic.drain(receiver)) == []


async def expect_next_hops(bed: Bed, cluster: int, node: str, addresses: Sequence[str]) -> None:
    async def chosen() -> bool:
        text = await traffic.flows(bed.lab(cluster), node, "table=234")
        return set(re.findall(r"set_field:([\d.]+)->tun_dst", text)) == set(addresses)

    await eventually(chosen, f"{node} of cluster {cluster} to use {addresses}", timeout=90)


async def gateway_ips(bed: Bed, cluster: int) -> dict[str, str]:
    return {each["metadata"]["name"]: each["gatewayIP"] for each in await traffic.gateways(bed, cluster)}


class TestGatewayFailover:
    async def test_connections_survive_the_loss_of_the_leader_and_of_either_gateway(self, bed: Bed) -> None:
        lab = bed.lab(1)
        bed.cleanup.push_async_callback(traffic.wait_connected, bed)
        plain = await asyncio.to_thread(lab.add_node)
        bed.cleanup.push_async_callback(asyncio.to_thread, lab.remove_node, plain)
        await bed.clusterset.set_gateways(1, NODES)
        await traffic.wait_connected(bed)
        client, servers = await bed.pod(1, "client", plain), await start_pods(bed, 2, "web")
        await bed.export(2, "web")
        service, addresses = await bed.imported(1, "web"), await gateway_ips(bed, 1)
        async with denied_traffic(bed, servers[0], plain):
            await expect_backends(bed, client, service, servers)
            connections = [Connection(bed, client, server) for server in servers]
            bed.cleanup.push_async_callback(bed.clusterset.start_leader)
            await bed.clusterset.stop_leader()
            # The client's agent restarts without its own cluster's API, too.
            chain = f"type filter hook output priority 0; tcp dport {API_PORT} reject with tcp reset;"
            await traffic.run_on(lab, plain, "nft", f"table ip fault {{ chain api {{ {chain} }}; }}")
            bed.cleanup.push_async_callback(traffic.run_on, lab, plain, "nft", "delete table ip fault")
            lab.kill(f"{plain}/antrea-agent")
            for lost, left in (NODES, NODES[::-1]):
                for user in ((1, plain), (2, "node-1"), (2, "node-2")):
                    await expect_next_hops(bed, *user, list(addresses.values()))
                async with traffic.cut_off(lab, lost):
                    for connection in connections:
                        connection.exchange()
                    await bed.expect(client, service)
                    await expect_next_hops(bed, 1, plain, [addresses[left]])
                # The gateway is alive, but cannot reach the other cluster.
                async with traffic.cut_off(lab, lost, underlay_cidr(2)):
                    await expect_next_hops(bed, 1, lost, [addresses[left]])
                    for connection in connections:
                        connection.exchange()

    async def test_a_restarted_gateway_agent_loses_no_packet_and_keeps_its_flows(self, bed: Bed) -> None:
        lab, agent = bed.lab(2), "node-1/antrea-agent"
        client, server = await bed.pod(1, "client"), await bed.pod(2, "server")
        await bed.expect(client, server)
        sender, receiver = traffic.udp_socket(bed, client.netns), traffic.udp_socket(bed, server.netns, PORT)
        await wait_until_flows_settle(lab, "node-1")
        log = lab.directory.node("node-1").log / "ovs-vswitchd.log"

        async def reported_at() -> str:
            [own] = [each for each in await traffic.gateways(bed, 2) if each["metadata"]["name"] == "node-1"]
            return str(traffic.report(own)["time"])

        async def pass_packets(count: int) -> None:
            for _ in range(count):
                sender.sendto(b"request", (server.ips[0], PORT))
                receiver.sendto(*receiver.recvfrom(100))
                assert sender.recv(100) == b"request"
                await asyncio.sleep(0.01)

        async def restarted() -> bool:
            await pass_packets(50)
            return await reported_at() != before

        bed.cleanup.push_async_callback(traffic.run_on, lab, "node-1", "ovs-appctl", "vlog/set", "vconn:info")
        async with AsyncExitStack() as stopped:
            stopped.push_async_callback(asyncio.to_thread, lab.start_process, agent)
            await asyncio.to_thread(lab.stop_process, agent, 0)
            await pass_packets(100)
            await expect_next_hops(bed, 1, "node-1", list((await gateway_ips(bed, 2)).values()))
            before, offset = await reported_at(), log.stat().st_size
            list_messages(lab, "node-1")
        await eventually(restarted, "the new agent's report", timeout=90)
        await pass_packets(100)
        received = log.read_bytes()[offset:].decode(errors="replace")
        assert "OFPT_PACKET_OUT" in received, "the log lists the agent's messages"
        changes = re.findall(r"OFPT_FLOW_MOD.*(?:cookie:0x\w+060{10}\b|table:23[0-4] |10\.10\.).*", received)
        # On a busy machine, a late probe may change the choice of gateways.
        new_choice = re.compile("(ADD|MOD_STRICT).*(table:234 |ee:f1,nw_dst=172)")
        assert [each for each in changes if not new_choice.search(each)] == []


class TestLeaving:
    async def test_the_clients_cluster_leaves_no_flow_or_file_and_joins_again(self, bed: Bed) -> None:
        bed.cleanup.push_async_callback(traffic.wait_connected, bed)
        client, server = await bed.pod(1, "client"), await bed.pod(2, "web")
        await bed.export(2, "web")
        await bed.expect(client, await bed.imported(1, "web"))
        collection = CLUSTER_SETS.path(namespace=MEMBER_NAMESPACE)

        async def nothing_left() -> bool:
            lab = bed.lab(1)
            if (await bed.get(1, collection))["items"] or await traffic.gateways(bed, 1):
                return False
            for node in NODES:
                for number, remote in ((1, r"10\.11\.|172\.22\."), (2, r"10\.10\.|172\.31\.")):
                    if re.search(f"[=:]({remote})", await traffic.flows(bed.lab(number), node)):
                        return False
                if re.search("table=23[234]", await traffic.flows(lab, node)):
                    return False
            return not any(lab.directory.path.rglob("multicluster.json"))

        async with denied_traffic(bed, server):
            [document] = (await bed.get(1, collection))["items"]
            name = document["metadata"]["name"]
            try:
                await bed.clients[1].delete(f"{collection}/{name}")
                await eventually(nothing_left, "the removal of all state", timeout=90)
                assert not (await bed.probe(client, server)).passed
            finally:
                again = {key: document[key] for key in ("apiVersion", "kind", "spec")}
                await bed.clients[1].create(collection, {**again, "metadata": {"name": name}})
            await traffic.wait_connected(bed)
            await bed.expect(client, await bed.imported(1, "web"))

"""Running agents on hosts that filter strictly. Nodes 1 and 3 share a subnet, and node 2 is in another."""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import AsyncIterator, Iterator

import pytest
import yaml

from lab.addressing import routers
from lab.handle import Lab
from lab.nodes import netns
from tests.e2e.runner import Arena, arena_of
from tests.e2e.test_restarts import kill_and_wait
from tests.e2e.test_traffic_modes import NODES, nodes_addresses, pod_on, seen_by
from tests.support.lab import command, running_lab
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

API = "/apis/crd.antrea.io/v1beta1"
# What systemd-sysctl, Docker and kube-proxy do.
HARDEN = """
for file in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 1 >$file; done
for program in iptables-nft 'ip6tables-legacy -w'; do
    $program -F; $program -P FORWARD DROP; $program -A FORWARD -m conntrack --ctstate INVALID -j DROP
done
"""
# firewalld's IPv6_rpfilter, except on antrea-underlay, for which the agent reports it.
IPV6_RPFILTER = """table ip6 strict { chain prerouting { type filter hook prerouting priority 10;
    meta l4proto tcp fib saddr . mark . iif oif missing drop; }; }"""


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("strict", nodes=3, family="dual", traffic_mode="hybrid") as made:
        yield made


@pytest.fixture
async def arena(lab: Lab) -> AsyncIterator[Arena]:
    async with arena_of(lab) as made:
        for node in NODES:
            lab.run_on_node(node, ["sh", "-ec", HARDEN])
        yield made


async def assert_source(arena: Arena, node: str, server: str, address: str, expected: object) -> None:
    await eventually(
        lambda: seen_by(server, address, pod_on(arena, node)),
        equals=expected,
        timeout=20,
        ignoring=(OSError,),
        in_thread=True,
    )


async def assert_status(lab: Lab, problem: str = "") -> None:
    """Wait until `antctl status` fails with this text, or succeeds if there is none."""

    def check() -> bool:
        words = [command("antctl"), "--kubeconfig", str(lab.kubeconfig), "status"]
        result = subprocess.run(words, capture_output=True, text=True, timeout=60)
        assert problem in " ".join(result.stdout.split()), result
        assert result.returncode == bool(problem), result
        return True

    await eventually(check, timeout=40, ignoring=(AssertionError,), in_thread=True)


async def test_pods_reach_routed_and_tunneled_peers(arena: Arena) -> None:
    client = pod_on(arena, "node-1")
    for server in (pod_on(arena, "node-2"), pod_on(arena, "node-3")):
        for version in (4, 6):
            await assert_source(
                arena, "node-1", str(server.netns), str(server.ip(version)), client.ip(version)
            )


async def test_egress_works_from_every_node(arena: Arena) -> None:
    lab = arena.lab
    outside = str(netns.path_of(lab.directory.control_netns))
    lab.run_on_node("node-1", ["nft", IPV6_RPFILTER])
    for egress_ip, router in zip(nodes_addresses(arena), routers(0, "dual"), strict=True):
        spec = {"appliedTo": {"podSelector": {}}, "egressIP": egress_ip}
        egress = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "Egress", "metadata": {"name": "all"}}
        await arena.client.create(f"{API}/egresses", egress | {"spec": spec})
        for node in NODES:
            await assert_source(arena, node, outside, router.partition("/")[0], egress_ip)
        await arena.client.delete(f"{API}/egresses/all")
    await eventually(
        lambda: "lookup 141" not in lab.run_on_node("node-1", ["ip", "rule"]).stdout, in_thread=True
    )


async def test_condition_names_a_chain_that_the_agent_does_not_change(arena: Arena) -> None:
    async def condition() -> list[tuple[str, str]]:
        info = (await arena.client.request("GET", f"{API}/antreaagentinfos/node-2")).json()
        found = (each for each in info["agentConditions"] if each["type"] == "HostNetworkReady")
        return [(each["status"], each.get("message", "").partition(".")[0]) for each in found]

    for change, expected in (
        (
            "table inet mine { chain forward { type filter hook forward priority 0; policy drop; }; }",
            ("False", "The nftables chain inet mine forward drops Pod traffic"),
        ),
        ('add rule inet mine forward iifname "antrea-*" accept', ("True", "")),
    ):
        await asyncio.to_thread(arena.lab.run_on_node, "node-2", ["nft", change])
        await eventually(condition, equals=[expected], timeout=30)
    arena.lab.run_on_node("node-2", ["nft", "delete table inet mine"])


async def test_status_fails_until_the_administrator_accepts_pod_traffic(arena: Arena) -> None:
    """This test comes last, because it leaves acceptPodTraffic off."""
    lab, client, server = arena.lab, pod_on(arena, "node-1"), pod_on(arena, "node-2")
    connection = "node-1", str(server.netns), str(server.ip(4)), client.ip(4)
    await assert_source(arena, *connection)
    path = lab.directory.node("node-1").agent_config
    path.write_text(yaml.safe_dump(yaml.safe_load(path.read_text()) | {"acceptPodTraffic": False}))
    await asyncio.to_thread(kill_and_wait, lab, "node-1/antrea-agent")
    await assert_status(
        lab,
        "chain FORWARD drops Pod traffic. Make it accept forwarded packets from and to antrea-gw0, "
        "or set acceptPodTraffic: true.",
    )
    for program in ("iptables-nft", "ip6tables-legacy"):
        assert "ANTREA" not in lab.run_on_node("node-1", [f"{program}-save"]).stdout
        for option in ("-i", "-o"):
            lab.run_on_node("node-1", [program, "-w", "-A", "FORWARD", option, "antrea-+", "-j", "ACCEPT"])
    await assert_status(lab)
    await assert_source(arena, *connection)

"""Real packets pass or not: np.log on the pod's node says so where a Namespace asks for it, and statistics
do."""

from __future__ import annotations

import asyncio
import json
import re
import subprocess
import sys
from collections.abc import AsyncIterator

import pytest

from agent.datapath.pipeline.packet_in_flows import Reason
from agent.datapath.pipeline.registers import PACKET_IN_REASON
from agent.features.statistics import feature as statistics
from client.errors import ApiError, ConnectionFailed
from client.rest import MERGE_PATCH
from lab.handle import Lab
from tests.e2e.policysets import pod_manifest
from tests.e2e.runner import Arena, arena_of
from tests.e2e.test_cases import deny_all_ingress, expect
from tests.e2e.test_faults import policy
from tests.support.lab import command
from tests.support.patience import stretched
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.xdist_group("ipv4"), pytest.mark.timeout(600)]

ANNOTATION = "networkpolicy.antrea.io/enable-logging"


@pytest.fixture
async def arena(lab: Lab) -> AsyncIterator[Arena]:
    async with arena_of(lab) as made:
        yield made


async def ask_for_logging(arena: Arena, namespace: str, value: str | None) -> None:
    patch = {"metadata": {"annotations": {ANNOTATION: value}}}
    await arena.client.patch(f"/api/v1/namespaces/{namespace}", patch, MERGE_PATCH)


def printed(lab: Lab, node: str) -> subprocess.CompletedProcess[str]:
    """What `antrea-lab logs` says of a node's connections."""
    return subprocess.run(
        [command("antrea-lab"), "logs", "--name", lab.name, f"{node}/np.log", "-n", "100000"],
        capture_output=True, text=True, timeout=stretched(60), check=False,
    )  # fmt: skip


def logged(lab: Lab) -> list[str]:
    """The lines of all nodes."""
    return [
        line
        for node in lab.directory.nodes()
        if (path := lab.directory.node(node).log / "networkpolicy" / "np.log").exists()
        for line in path.read_text().splitlines()
    ]


async def find(lab: Lab, pattern: str, patience: float = 30.0) -> str:
    """The first line that the pattern describes from its table on; it comes a moment after the packet."""
    expected = re.compile(r"\d{4}/\d\d/\d\d \d\d:\d\d:\d\d\.\d{6} " + pattern)
    return await eventually(
        lambda: next(filter(expected.fullmatch, logged(lab)), None),
        lambda: f"no line like {pattern!r} in:\n" + "\n".join(logged(lab)),
        timeout=patience,
    )


async def test_connections_to_a_pod_of_a_namespace_that_asks_for_it(lab: Lab, arena: Arena) -> None:
    await ask_for_logging(arena, "x", "true")
    for namespace in ("x", "y"):
        await arena.operate(
            policy(
                namespace,
                "web",
                podSelector={"matchLabels": {"pod": "a"}},
                policyTypes=["Ingress"],
                ingress=[{"ports": [{"protocol": "TCP", "port": 80}]}],
            )
        )
    for port in (81, 80):  # first what is dropped: then the policies are in force
        await expect(
            arena,
            [
                (source, target, port, "TCP", port == 80)
                for source, target in (("z/b", "x/a"), ("x/b", "x/a"), ("z/b", "y/a"))
            ],
        )

    node = next(pod.node for pod in arena.pods if pod.key == "x/a")
    await find(lab, r"IngressDefaultRule .* x/a .*")
    assert " x/a " in printed(lab, node).stdout

    addresses = {pod.key: re.escape(pod.ips[0]) for pod in arena.pods}
    end = r"TCP 60 <nil>( \[\d+ packets in \d\.\d+s\])? policy=K8sNetworkPolicy:x/web"
    for source in ("z/b", "x/b"):
        await find(
            lab,
            r"IngressRule K8sNetworkPolicy:x/web <nil> Ingress Allow 190 x/a "
            rf"{addresses[source]} \d+ {addresses['x/a']} 80 {end} rule=ingress\[0\] from={source} to=x/a",
        )
        await find(
            lab,
            r"IngressDefaultRule K8sNetworkPolicy <nil> Ingress Drop <nil> x/a "
            rf"{addresses[source]} \d+ {addresses['x/a']} 81 {end} rule=<nil> from={source} to=x/a",
        )
    assert [line for line in logged(lab) if " y/a " in line] == []


async def test_connections_from_a_pod_until_it_is_no_longer_asked_for(lab: Lab, arena: Arena) -> None:
    await ask_for_logging(arena, "z", "true")
    await arena.operate(
        policy(
            "z",
            "out",
            podSelector={"matchLabels": {"pod": "c"}},
            policyTypes=["Egress"],
            egress=[{"ports": [{"protocol": "UDP", "port": 80}]}],
        )
    )
    await expect(arena, [("z/c", "y/b", 82, "UDP", False)])
    await expect(arena, [("z/c", "y/b", 80, "UDP", True)])
    for decided, port in (
        ("EgressRule K8sNetworkPolicy:z/out <nil> Egress Allow 190", 80),
        ("EgressDefaultRule K8sNetworkPolicy <nil> Egress Drop <nil>", 82),
    ):
        await find(lab, rf"{decided} z/c \S+ \d+ \S+ {port} UDP \d+ <nil>.*")

    def logs() -> bool:
        text = "\n".join(flow for flow in flows(lab) if "table=Egress" in flow)
        reasons = re.findall(rf"set_field:(\w+)/{PACKET_IN_REASON.mask:#x}->reg0", text)
        return any(PACKET_IN_REASON.read([int(each, 0)]) & Reason.LOG for each in reasons)

    assert logs()
    await ask_for_logging(arena, "z", None)
    await eventually(logs, equals=False)


def flows(lab: Lab) -> list[str]:
    return [
        line
        for node in lab.directory.nodes()
        for line in lab.run_on_node(
            node, ["ovs-ofctl", "-O", "OpenFlow15", "--names", "--no-stats", "dump-flows", "br-int"]
        ).stdout.splitlines()
    ]


async def counted(arena: Arena) -> dict[str, int]:
    """What the controller says of the policy y/counted; nothing while it does not answer."""
    path = "/apis/stats.antrea.io/v1alpha1/namespaces/y/networkpolicystats/counted"
    try:
        document = json.loads((await arena.client.request("GET", path)).body)
    except (ApiError, ConnectionFailed):
        return {}
    traffic: dict[str, int] = document["trafficStats"]
    return traffic


async def until_counted(arena: Arena, sessions: int) -> dict[str, int]:
    async def enough() -> dict[str, int]:
        traffic = await counted(arena)
        assert traffic.get("sessions", 0) >= sessions, traffic
        return traffic

    return await eventually(enough, ignoring=AssertionError)


async def fully_counted(arena: Arena, sessions: int) -> dict[str, int]:
    """A count may fall into the middle of a connection: the one after it has to say the same."""
    traffic, earlier = await until_counted(arena, sessions), None
    while traffic != earlier:
        await asyncio.sleep(statistics.PERIOD + stretched(1))
        traffic, earlier = await until_counted(arena, sessions), traffic
    return traffic


COUNTED = policy(
    "y",
    "counted",
    podSelector={"matchLabels": {"pod": "a"}},
    policyTypes=["Ingress"],
    ingress=[{"ports": [{"protocol": "TCP", "port": 80}]}],
)


async def test_traffic_is_counted_whoever_is_restarted(lab: Lab, arena: Arena) -> None:
    await arena.operate(COUNTED)
    await expect(arena, [("z/b", "y/a", 81, "TCP", False)])
    await expect(arena, [("z/b", "y/a", 80, "TCP", True)])
    before = await fully_counted(arena, 1)
    assert before["packets"] > before["sessions"]
    assert before["bytes"] > 40 * before["packets"]

    node = next(pod.node for pod in arena.pods if pod.key == "y/a")
    lab.kill(f"{node}/antrea-agent")
    lab.kill("antrea-controller")
    assert await until_counted(arena, before["sessions"]) == before
    await expect(arena, [("z/c", "y/a", 80, "TCP", True)])
    after = await fully_counted(arena, before["sessions"] + 1)

    shown = lab.run_on_node(node, [command("antctl"), "get", "networkpolicystats"]).stdout
    (line,) = [line.split() for line in shown.splitlines() if " counted " in line]
    assert [int(word) for word in line[-3:]] == [after[word] for word in ("sessions", "packets", "bytes")]

    # Between two counts a policy takes this one's place, and has as much traffic.
    await arena.clear()
    await expect(arena, [("z/b", "y/a", 81, "TCP", True)])
    await arena.operate(COUNTED)
    await expect(arena, [("z/b", "y/a", 81, "TCP", False)])
    await expect(arena, [(source, "y/a", 80, "TCP", True) for source in ("z/b", "z/c")])
    assert (await until_counted(arena, 2))["sessions"] == 2


FLOOD = """
import itertools, socket, sys, time
sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
ports = itertools.cycle(range(2000, 60000))
while True:
    for port in itertools.islice(ports, 100):
        sock.sendto(bytes(1200), (sys.argv[1], port))
    time.sleep(0.01)
"""


async def test_flood_of_denied_packets_does_not_block_new_policies_or_pods(lab: Lab, arena: Arena) -> None:
    """Some 10,000 packets a second, each with a line of its own, for as long as a policy and a new pod on the
    same node take to be realized."""
    await ask_for_logging(arena, "x", "true")
    await arena.operate(deny_all_ingress("x"))
    await expect(arena, [("z/b", "x/a", 80, "TCP", False)])
    pods = {pod.key: pod for pod in arena.pods}
    target, source = pods["x/a"], pods["z/a"]
    agent = f"{target.node}/antrea-agent"
    before, lines = lab.process(agent), len(logged(lab))
    flood = await asyncio.create_subprocess_exec(
        "nsenter", f"--net={source.netns}", sys.executable, "-c", FLOOD, target.ips[0]
    )
    try:
        await eventually(lambda: len(logged(lab)) >= lines + 20_000, timeout=240, interval=0.2)
        await arena.operate(
            policy("y", "web", podSelector={"matchLabels": {"pod": "a"}}, policyTypes=["Ingress"])
        )
        await expect(arena, [("z/b", "y/a", 80, "TCP", False)])
        late = pod_manifest("y", "a", target.node)
        late["metadata"]["name"] = "late"
        await arena.client.create("/api/v1/namespaces/y/pods", late)
        await lab.wait_pods_ready(arena.client, ["y/late"], timeout=stretched(30))
        await arena.client.request("DELETE", "/api/v1/namespaces/y/pods/late")
        assert flood.returncode is None
    finally:
        flood.kill()
        await flood.wait()
    after = lab.process(agent)
    assert after["pid"] == before["pid"]
    assert after["memory"] < before["memory"] + 50, f"MB: {before['memory']} before, {after['memory']} after"

"""While an agent is down and after it is back, status, explain and Traceflow agree with real packets."""

from __future__ import annotations

import asyncio
import json
import subprocess
from collections.abc import Iterator
from functools import partial

import pytest

from antctl.connections.question import PATH
from apis.antrea.drops import DropReason
from lab import pods
from lab.apply import apply_all
from lab.handle import Lab
from lab.probing import Outcome, Probe, Prober
from tests.e2e.pathsets import NODES, antrea
from tests.e2e.servicelab import ServiceLab
from tests.support.drops import counted
from tests.support.lab import agent_get, command, running_lab
from tests.support.patience import stretched
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

PORTS = [("TCP", 80), ("TCP", 81), ("TCP", 82), ("UDP", 80)]
HOST_PORT, NODE_PORT_LOCAL = 8000, 40500
HELD, ALLOWED, DENIED = "held", "Allowed", "Denied"


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """No shared lab has NodePorts."""
    config = tmp_path_factory.mktemp("holds") / "agent.conf"
    config.write_text("nodePortLocal: {enable: true, portRange: 40000-41000}")
    with running_lab("holds", family="dual", proxy_all=True, agent_config=config) as running:
        yield running


def guard(target, direction, key):
    """Allow port 80 with the jobs. A later rule drops ports 80 and 81, so a hold covers both."""
    jobs = {key: [{"podSelector": {"matchLabels": {"app": "job"}}}]}
    rules = [
        {"action": "Allow", "ports": [{"port": 80}], **jobs},
        {"action": "Drop", "ports": [{"port": 80, "endPort": 81}], **jobs},
    ]
    applied_to = [{"podSelector": {"matchLabels": {"app": target}}}]
    return antrea("ClusterNetworkPolicy", target, {"priority": 1, "appliedTo": applied_to, direction: rules})


async def start(bed, name, node, app=""):
    pod = pods.pod(f"default/{name}", {"app": app or name}, PORTS, node=node)
    if name == "vault":
        pod["spec"]["containers"][0]["ports"][0]["hostPort"] = HOST_PORT
    await apply_all(bed.client, [pod])
    [bed.pods[name]] = await bed.lab.wait_pods_ready(bed.client, [f"default/{name}"])


def forward_host_port(bed):
    """Do the work of the portmap plugin, which the lab's kubelet does not call, and of NodePortLocal."""
    ports = f"{{ {HOST_PORT}, {NODE_PORT_LOCAL} }}"
    rule = f"ip daddr {NODES['node-2']} tcp dport {ports} dnat to {bed.pods['vault'].ip(4)}:80"
    table = f"table ip hostport {{ chain in {{ type nat hook prerouting priority dstnat; {rule}; }}; }}"
    assert bed.lab.run_on_node("node-2", ["nft", table], stretched(30)).returncode == 0


async def antctl(lab, words):
    arguments = [command("antctl"), *words.split(), "--kubeconfig", str(lab.kubeconfig)]
    run = partial(subprocess.run, arguments, capture_output=True, text=True, timeout=stretched(120))
    return await asyncio.to_thread(run)


async def explained(bed, source, ip, port, protocol):
    pod = {"pod": {"namespace": "default", "name": source}}
    spec = {"source": pod, "destination": {"ip": ip}, "port": port, "protocol": protocol}
    status = json.loads(await bed.client.create(PATH, {"spec": spec}))["status"]
    for side in (status["egress"], status["ingress"]):
        if status["verdict"] == DENIED and side["reason"].startswith("a hold drops it"):
            assert "Node node-2" in side["reason"]
            return HELD
    return status["verdict"]


async def compare(bed, prober, expected):
    async def explanations():
        return {connection: await explained(bed, *connection) for connection in expected}

    def packets():
        probes = [Probe("all", str(bed.pods[source].netns), *target) for source, *target in expected]
        results = prober.probe_all(probes, stretched(2))
        return {connection: each.outcome for connection, each in zip(expected, results, strict=True)}

    await eventually(explanations, equals=expected)
    outcomes = {
        key: Outcome.ALLOWED if each == ALLOWED else Outcome.TIMEOUT for key, each in expected.items()
    }
    await eventually(packets, equals=outcomes, in_thread=True)


async def holds_in_status(lab):
    done = await antctl(lab, "status -o json")
    report = json.loads(done.stdout)
    assert done.returncode == (0 if report["healthy"] else 1)
    return [
        problem for each in report["components"] if each["name"] == "New Pods" for problem in each["problems"]
    ]


async def test_reports_agree_with_packets_during_and_after_a_hold(lab: Lab) -> None:
    async with lab.client() as client:
        with Prober(lab.directory.probe_ports) as prober:
            bed = ServiceLab(lab, client, prober)
            await apply_all(client, [guard("vault", "ingress", "from"), guard("db", "egress", "to")])
            await asyncio.gather(
                *(start(bed, name, "node-2") for name in ("vault", "db", "web")),
                start(bed, "old", "node-1", "job"),
            )
            forward_host_port(bed)
            async with (
                bed.service("vault", "vault", type="NodePort") as vault,
                bed.service("web", "web", type="NodePort") as web,
            ):
                await hold_and_release(bed, prober, vault, web)


async def lose_the_holds(bed, prober):
    """Restart node-1 with a damaged file and an empty switch. Its Pods stay closed without a controller."""
    lab, agent, node = bed.lab, "node-1/antrea-agent", bed.lab.directory.node("node-1")
    for process in (*lab.controllers(), agent):
        await asyncio.to_thread(lab.stop_process, process)
    (node.run / "held-pods.json").write_text("{")
    lab.kill("node-1/ovs-vswitchd")
    log = node.log / "antrea-agent.log"
    size = log.stat().st_size
    await asyncio.to_thread(lab.start_process, agent)
    await eventually(lambda: b"The switch has been synchronized" in log.read_bytes()[size:], timeout=120)
    denied = Probe("all", str(bed.pods["new"].netns), bed.pods["vault"].ip(4), 81, "TCP")
    [result] = await asyncio.to_thread(prober.probe_all, [denied], stretched(4))
    assert result.outcome == Outcome.TIMEOUT
    for process in lab.controllers():
        await asyncio.to_thread(lab.start_process, process)
    await eventually(lambda: b"no longer isolated" in log.read_bytes()[size:], timeout=120)


async def hold_and_release(bed, prober, vault, web):
    lab, ips = bed.lab, {name: pod.ips for name, pod in bed.pods.items()}

    def connections(job):
        """Return each connection of a job with its verdicts: while the job is held, and otherwise."""
        own, near, far = bed.pods[job].ips, [NODES["node-1"]], [NODES["node-2"]]
        rows = [
            (job, ips["vault"], 80, "TCP", HELD, ALLOWED),
            (job, ips["vault"], 81, "TCP", HELD, DENIED),
            (job, ips["vault"], 82, "TCP", ALLOWED, ALLOWED),
            (job, ips["vault"], 80, "UDP", ALLOWED, ALLOWED),
            (job, ips["db"] + ips["web"], 80, "TCP", ALLOWED, ALLOWED),
            (job, vault.ips, 80, "TCP", HELD, ALLOWED),
            (job, web.ips, 80, "TCP", ALLOWED, ALLOWED),
            (job, near + far, vault.node_ports["TCP"], "TCP", HELD, ALLOWED),
            (job, near, web.node_ports["TCP"], "TCP", ALLOWED, ALLOWED),
            (job, far, web.node_ports["TCP"], "TCP", HELD, ALLOWED),
            (job, far, HOST_PORT, "TCP", HELD, ALLOWED),
            (job, far, NODE_PORT_LOCAL, "TCP", HELD, ALLOWED),
            ("db", own, 80, "TCP", HELD, ALLOWED),
            ("db", own, 81, "TCP", HELD, DENIED),
            ("db", own, 82, "TCP", ALLOWED, ALLOWED),
            ("vault", own, 80, "TCP", ALLOWED, ALLOWED),
        ]
        return {(source, ip, *rest[:2]): rest[2:] for source, targets, *rest in rows for ip in targets}

    def verdicts(job, held):
        return {connection: both[0 if held else 1] for connection, both in connections(job).items()}

    await compare(bed, prober, verdicts("old", held=False))
    await asyncio.to_thread(lab.stop_process, "node-2/antrea-agent")
    await start(bed, "new", "node-1", "job")
    await compare(bed, prober, verdicts("new", held=True) | verdicts("old", held=False))
    [problem] = await eventually(partial(holds_in_status, lab))
    assert problem["reason"].startswith("The agent on node-2 has not confirmed")
    assert problem["reason"].endswith("are held: default/new.")
    status = await antctl(lab, "status")
    assert status.returncode == 1
    assert "New Pods         Problem  held on node-1" in status.stdout
    metrics = agent_get(lab, "node-1", "/metrics")
    assert "antrea_agent_held_pods 1.0" in metrics
    assert 'antrea_health_findings{component="held-pods",severity="failure"} 1.0' in metrics
    explained = (await antctl(lab, "explain new service/vault:80")).stdout
    assert "Denied, a hold drops it" in explained
    assert "drop reason: Hold" in explained
    await eventually(lambda: counted(lab, "node-1")[DropReason.HOLD], "held packets are counted")
    assert "not confirmed recent changes of Pods" in (await antctl(lab, "explain old vault:81")).stdout
    trace = await antctl(lab, "traceflow -S new -D vault -f tcp,tcp_dst=80 -o drawing")
    assert "dropped by a hold" in trace.stdout, trace
    assert "drop reason: Hold" in trace.stdout, trace
    trace = await antctl(lab, "traceflow -S new -D vault -f tcp,tcp_dst=80 -o json")
    assert json.loads(trace.stdout)["reason"].startswith("Dropped on Node node-1 by a hold")

    await lose_the_holds(bed, prober)
    await compare(bed, prober, verdicts("new", held=True) | verdicts("old", held=True))  # either may be new

    await asyncio.to_thread(lab.start_process, "node-2/antrea-agent")
    await compare(bed, prober, verdicts("new", held=False))
    await eventually(partial(holds_in_status, lab), equals=[])
    assert "antrea_agent_held_pods 0.0" in agent_get(lab, "node-1", "/metrics")

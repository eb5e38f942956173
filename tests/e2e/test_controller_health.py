"""A replica loses the Kubernetes API, or the only controller hangs. Agents and antctl status notice."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from apis.antrea.health import ANNOTATION
from client.informer import Informer
from client.reflector import Reflector
from client.resources import AGENT_INFOS, ENDPOINT_SLICES, NETWORK_POLICIES
from client.rest import RestClient
from lab import pods
from lab.addressing import API_PORT, CONTROL_ADDRESS, CONTROLLER_PORT
from lab.apply import apply_all
from lab.flowmonitor import FlowMonitor
from lab.handle import Lab
from lab.probing import Outcome, Probe, Prober
from runtime.tasks import Supervisor
from tests.support.lab import command, running_lab
from tests.support.patience import stretched
from tests.support.replicas import PROCESSES, listens_to
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

NODE = "node-1"
OTHER_PORT = 7443  # leads to the Kubernetes API too, so that a firewall can tell two replicas apart


def status(lab: Lab) -> tuple[int, str]:
    argv = [command("antctl"), "--kubeconfig", str(lab.kubeconfig), "status"]
    result = subprocess.run(argv, capture_output=True, text=True, timeout=stretched(50), check=False)
    return result.returncode, " ".join((result.stdout + result.stderr).split())


async def wait_for_status(lab: Lab, code: int, *parts: str) -> None:
    last = (-1, "")

    def matches() -> bool:
        nonlocal last
        last = status(lab)
        return last[0] == code and all(part in last[1] for part in parts)

    await eventually(matches, lambda: last, timeout=120, interval=1, in_thread=True)


def connections(lab: Lab) -> set[str]:
    """Return the local addresses of the agent's connections to controllers."""
    argv = ["ss", "-Htn", "state", "established", f"dport = :{CONTROLLER_PORT}"]
    return {line.split()[-2] for line in lab.run_on_node(NODE, argv).stdout.splitlines()}


def agent_log(lab: Lab) -> str:
    return (lab.directory.node(NODE).log / "antrea-agent.log").read_text(errors="replace")


def in_control_plane(lab: Lab, *argv: str) -> str:
    namespace, _ = lab.controller_place()
    return subprocess.check_output(["nsenter", f"--net={namespace}", *argv], text=True)


def drop_api_ports(lab: Lab, *ports: int) -> None:
    rules = "".join(f"; add rule ip test wall tcp dport {port} drop" for port in ports)
    in_control_plane(lab, "nft", f"flush chain ip test wall{rules}")


def start_with_other_port(lab: Lab, replica: str) -> None:
    rule = f"tcp dport {OTHER_PORT} dnat to {CONTROL_ADDRESS}:{API_PORT}"
    chains = (
        "chain wall { type filter hook output priority -150; }; "
        f"chain ports {{ type nat hook output priority -100; {rule}; }};"
    )
    in_control_plane(lab, "nft", f"table ip test {{ {chains} }}")
    directory = lab.directory.controller_of(lab.controllers().index(replica))
    with (directory / "antrea-controller.conf").open("a") as file:
        file.write(f"kubeAPIServerOverride: https://{CONTROL_ADDRESS}:{OTHER_PORT}\n")
    lab.start_process(replica)


async def mark_unready(client: RestClient, replica: str) -> None:
    """Do what Kubernetes does when a readiness probe fails. A lab's replicas have no Pods."""
    path = ENDPOINT_SLICES.path("antrea-lab", "kube-system")
    endpoints = json.loads(await client.get(path))["endpoints"]
    for each in endpoints:
        each["conditions"]["ready"] = PROCESSES[each["addresses"][0]] != replica
    await client.patch(path, {"endpoints": endpoints})


def readiness(lab: Lab, replica: str) -> str:
    return get(lab, replica, "/readyz")


def get(lab: Lab, replica: str, path: str) -> str:
    url = lab.controller_place(lab.controllers().index(replica))[1]["ANTREA_API_SERVER"]
    return in_control_plane(lab, "curl", "-sk", "--noproxy", "*", url + path)


async def test_agent_stays_while_all_replicas_are_cut_off_and_moves_to_one_that_recovers(
    tmp_path: Path,
) -> None:
    (config := tmp_path / "controller.conf").write_text("leaderElection: {leaseDuration: 10s}")
    with running_lab("cut", nodes=1, controllers=2, controller_config=config) as lab:

        def logged(replica: str, text: str) -> int:
            return (lab.directory.path / f"{replica}.log").read_text(errors="replace").count(text)

        [used] = await eventually(lambda: len(found := listens_to(lab, NODE)) == 1 and found)
        [other] = set(lab.controllers()) - {used}
        lab.stop_process(other)
        following = "Replicating from the replica"
        before = {each: logged(each, following) for each in (used, other)}
        start_with_other_port(lab, other)
        await eventually(lambda: all(logged(each, following) > count for each, count in before.items()))
        streams = agent_log(lab).count("Connected to the controller")

        drop_api_ports(lab, API_PORT, OTHER_PORT)
        lost = "This replica has lost the Kubernetes API"
        await eventually(lambda: logged(used, lost) and logged(other, lost))
        assert [readiness(lab, each) for each in (used, other)] == ["ok", "ok"]
        assert agent_log(lab).count("Connected to the controller") == streams

        drop_api_ports(lab, API_PORT)
        async with lab.client() as client:
            await mark_unready(client, used)
            deny = {"metadata": {"name": "deny"}, "spec": {"podSelector": {"matchLabels": {"app": "web"}}}}
            await client.create(NETWORK_POLICIES.path(namespace="default"), deny)
            await eventually(lambda: listens_to(lab, NODE), equals={other}, timeout=120)
            assert "kubernetes-api failed" in readiness(lab, used)
            assert readiness(lab, other) == "ok"
            assert '"code":503' in get(lab, used, f"/agentwatch?nodeName={NODE}").replace(" ", "")
            names = ("client", "web")
            await apply_all(
                client,
                [pods.pod(f"default/{each}", {"app": each}, [("TCP", 80)], node=NODE) for each in names],
            )
            [source] = await lab.wait_pods_ready(client, ["default/client"], stretched(60))
            [target] = await lab.wait_pods_ready(client, ["default/web"], stretched(60))
        with Prober(lab.directory.probe_ports) as prober:
            probes = [
                Probe("all", str(one.netns), two.ip(4), 80, "TCP")
                for one, two in ((source, target), (target, source))
            ]
            await eventually(
                lambda: [each.outcome for each in prober.probe_all(probes, 2)],
                equals=[Outcome.TIMEOUT, Outcome.ALLOWED],
                in_thread=True,
            )
        await wait_for_status(lab, 1, f"{used}: This replica has lost the Kubernetes API")

        drop_api_ports(lab)
        await wait_for_status(lab, 0)
        assert (readiness(lab, used), listens_to(lab, NODE)) == ("ok", {other})


async def test_agent_notices_that_its_only_controller_hangs_and_watches_nodes_itself(
    tmp_path: Path,
) -> None:
    (config := tmp_path / "agent.conf").write_text("controllerHeartbeatTimeout: 500ms")
    with running_lab("hang", nodes=1, agent_config=config) as lab:
        async with lab.client() as client:

            async def connection_up() -> str:
                conditions = json.loads(await client.get(AGENT_INFOS.path(NODE)))["agentConditions"]
                return next(each["status"] for each in conditions if each["type"] == "ControllerConnectionUp")

            await eventually(connection_up, equals="True", ignoring=(*API_ERRORS, KeyError))
            await eventually(lambda: len(connections(lab)) >= 2)
            start = len(agent_log(lab))
            lab.kill("antrea-controller", "SIGSTOP")
            try:
                code, text = status(lab)
                assert code == 1, text
                # The second message appears once the API server's own check has failed.
                assert "does not respond" in text or "failing or missing response" in text, text
                await eventually(connection_up, equals="False")
                assert "check the Pods of antrea-controller" in " ".join(status(lab)[1].split())
                await eventually(lambda: "Watching Nodes at the Kubernetes API" in agent_log(lab)[start:])
                await apply_all(client, [pods.pod("default/free", {}, node=NODE)])
                await lab.wait_pods_ready(client, ["default/free"], stretched(60))
                with FlowMonitor(lab.directory.node(NODE).ovs) as monitor:
                    lab.kill("antrea-controller", "SIGCONT")
                    await eventually(connection_up, equals="True")
                    await wait_for_status(lab, 0)
                    assert monitor.events() == []
            finally:
                lab.kill("antrea-controller", "SIGCONT")
            assert "the controller has been silent" in agent_log(lab)
            await eventually(lambda: "The controller sends Nodes" in agent_log(lab)[start:])
            await apply_all(client, [pods.pod("default/later", {}, node=NODE)])
            await lab.wait_pods_ready(client, ["default/later"], stretched(60))


async def test_first_report_of_an_agent_has_its_findings() -> None:
    """The controller creates an empty AntreaAgentInfo, and the agent's first write fills it."""
    with running_lab("first", nodes=1) as lab:
        lab.stop_process(f"{NODE}/antrea-agent")
        lab.stop_process("antrea-controller")
        versions, tasks = [], Supervisor()
        infos = Informer("infos", lambda raw: json.loads(bytes(raw)))
        infos.on_object(lambda _key, _old, new: versions.append(new))
        async with lab.client() as client:
            await client.delete(AGENT_INFOS.path(NODE))
            empty = {
                "apiVersion": AGENT_INFOS.api_version,
                "kind": "AntreaAgentInfo",
                "metadata": {"name": NODE},
            }
            await client.create(AGENT_INFOS.path(), empty)
            tasks.start("watch", Reflector(client, AGENT_INFOS.path(), infos).run)
            try:
                await infos.wait_synced()
                lab.start_process(f"{NODE}/antrea-agent")
                await eventually(lambda: versions[1:], "the agent reports", timeout=120)
            finally:
                await tasks.close()
    report = json.loads(versions[1]["metadata"]["annotations"][ANNOTATION])
    assert report["version"] == versions[1]["version"]
    assert ("controller", "failure") in {(each["component"], each["severity"]) for each in report["findings"]}

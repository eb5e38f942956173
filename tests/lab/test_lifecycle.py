"""A lab from its beginning to its end, and to its various ends: nothing is left that nobody asked for."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from client.errors import ApiError
from client.resources import NODES
from lab import apply, pods, processes
from lab.addressing import OUTSIDE
from lab.errors import LabError
from lab.handle import Lab
from lab.nodes import netns
from lab.probing import Prober
from tests.e2e.requests import expect
from tests.support.lab import command, lab_of_checkout, running_lab
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import eventually, wait_until

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("life", nodes=1) as running:
        yield running


def namespaces_of(lab: Lab) -> list[str]:
    return sorted(path.name for path in netns.DIRECTORY.iterdir() if path.name.startswith(f"{lab.name}-"))


def cli(*arguments: str, check: bool = True) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [command("antrea-lab"), *arguments], capture_output=True, text=True, timeout=120, check=check
    )


# -- a lab that runs ----------------------------------------------------------------------------------


async def test_pods_come_answer_and_go(lab: Lab) -> None:
    async with lab.client() as client:
        wanted = [pods.pod(f"life/{name}", {"app": name}, [("TCP", 80, "web"), ("UDP", 53)]) for name in "ab"]
        await apply.apply_all(client, [pods.namespace("life"), *wanted, pods.pod("life/silent", ports=())])
        running = await lab.wait_pods_ready(client, ["life/a", "life/b", "life/silent"])
        assert {pod.node for pod in running} == {"node-1"}
        matrix = ("matrix", "--name", lab.name, "-n", "life", "--timeout", "5", "-o", "json")
        measured = json.loads(cli(*matrix, "-p", "web").stdout)
        everybody = {"life/a": True, "life/b": True}
        assert measured == {
            "port": "web",
            "protocol": "TCP",
            "allowed": {"life/a": everybody, "life/b": everybody, "life/silent": everybody},
        }
        by_number = json.loads(cli(*matrix, "-p", "53", "-T", "udp").stdout)
        assert by_number["port"] == 53
        assert by_number["allowed"]["life/a"] == {**everybody, "life/silent": False}
        assert cli("probe", "--name", lab.name, "life/a", "life/b:80").returncode == 0
        assert cli("probe", "--name", lab.name, "life/a", "life/b:81", check=False).returncode == 1
        assert "allowed (as 172.31.0.1)" in cli("probe", "--name", lab.name, "life/a", "outside:80").stdout
        for pod in running:
            await applier_delete(client, pod.namespace, pod.name)
        wait_until(lambda: not [name for name in namespaces_of(lab) if "-pod-" in name])
        records = lab.directory.node("node-1").kubelet / "sandboxes"
        wait_until(lambda: not list(records.iterdir()))  # each goes when all that it stands for is gone


async def applier_delete(client: object, namespace: str, name: str) -> None:
    metadata = {"namespace": namespace, "name": name}
    document = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata}
    await apply.Applier(client).delete(document)  # type: ignore[arg-type]


async def test_a_node_loses_its_power_and_gets_it_back(lab: Lab) -> None:
    async with lab.client() as client:
        await apply.apply_all(client, [pods.namespace("life"), pods.pod("life/power")])
        await lab.wait_pods_ready(client, ["life/power"])
        told = cli("node", "power-off", "--name", lab.name, "node-1")
        assert "node-1: has no power" in told.stderr
        states = {each["name"]: each["state"] for each in lab.status()["processes"]}
        assert {state for name, state in states.items() if name.startswith("node-1/")} == {"stopped"}
        cli("node", "power-on", "--name", lab.name, "node-1")
        asking = ("probe", "--name", lab.name, "life/power", "outside:80")
        wait_until(lambda: cli(*asking, check=False).returncode == 0)
        await applier_delete(client, "life", "power")


async def test_a_force_deleted_pod_keeps_only_its_established_connections(lab: Lab) -> None:
    keys = ["life/forced", "life/kept"]
    async with lab.client() as client:
        await apply.apply_all(client, [pods.namespace("life"), *map(pods.pod, keys)])
        forced, kept = await lab.wait_pods_ready(client, keys)
        with inside(kept.netns):
            established = socket.create_connection((forced.ips[0], 80), stretched(10))
        lab.stop_process("node-1/kubelet")
        try:
            await applier_delete(client, "life", "forced")
            await expect("TimeoutError", kept.netns, forced.ips[0])
            await expect("TimeoutError", forced.netns, kept.ips[0])
            established.sendall(b"?\n")
            assert established.recv(100) == b"life/forced\n"
        finally:
            established.close()
            lab.start_process("node-1/kubelet")
            await applier_delete(client, "life", "kept")


async def test_a_pod_that_cannot_start_says_why(lab: Lab) -> None:
    async with lab.client() as client:
        taken = pods.pod("life/taken", ports=[("TCP", 10350)])  # the agent's
        taken["spec"] |= {"hostNetwork": True, "nodeName": "node-1"}
        await apply.apply_all(client, [pods.namespace("life"), taken])
        path = "/api/v1/namespaces/life/"

        async def reason() -> str:
            status = (await client.request("GET", path + "pods/taken")).json()["status"]
            (container,) = status.get("containerStatuses") or [{"state": {}}]
            return container["state"].get("waiting", {}).get("reason", "")

        await eventually(reason, equals="CreateContainerError")
        events = (await client.request("GET", path + "events")).json()["items"]
        assert "port 10350" in [e["message"] for e in events if e["involvedObject"]["name"] == "taken"][0]
        await applier_delete(client, "life", "taken")


async def test_a_pod_outlives_its_kubelet_and_is_restarted_when_it_dies(lab: Lab) -> None:
    async with lab.client() as client:
        await apply.apply_all(client, [pods.namespace("life"), pods.pod("life/tough")])
        (pod,) = await lab.wait_pods_ready(client, ["life/tough"])

        def responder() -> int | None:
            for process in processes.of_lab(lab.directory.facts().token):
                try:
                    if Path(f"/proc/{process.pid}/comm").read_text().strip() == "pod:tough":
                        return process.pid
                except OSError:
                    continue
            return None

        first = responder()
        assert first
        killed = lab.kill("node-1/kubelet")
        wait_until(lambda: lab.process("node-1/kubelet")["pid"] not in (None, killed))
        await asyncio.sleep(1.0)
        assert responder() == first
        os.kill(first, signal.SIGKILL)
        wait_until(lambda: responder() not in (None, first))
        path = "/api/v1/namespaces/life/pods/tough"

        async def restarts() -> int:
            status = (await client.request("GET", path)).json()["status"]
            return int(status["containerStatuses"][0]["restartCount"])

        deadline = time.monotonic() + 10
        while await restarts() != 1:
            assert time.monotonic() < deadline
        (again,) = await lab.wait_pods_ready(client, ["life/tough"])
        assert again.ips == pod.ips
        await applier_delete(client, "life", "tough")


async def test_a_node_stays_ready_while_its_agent_is_down(lab: Lab) -> None:
    async with lab.client() as client:

        async def ready() -> tuple[str, str]:
            status = (await client.request("GET", "/api/v1/nodes/node-1")).json()["status"]
            (condition,) = (each for each in status["conditions"] if each["type"] == "Ready")
            return condition["status"], condition["lastTransitionTime"]

        before = await ready()
        lab.stop_process("node-1/antrea-agent")
        try:
            await asyncio.sleep(2.0)  # the kubelet checks every second
            assert await ready() == before
        finally:
            lab.start_process("node-1/antrea-agent")
        await eventually((lab.directory.node("node-1").run / "cni.sock").exists, in_thread=True)


def test_a_second_supervisor_is_refused_and_disturbs_nothing(lab: Lab) -> None:
    second = subprocess.run(
        [sys.executable, "-m", "lab.supervisor", str(lab.directory.path), "1"],
        capture_output=True,
        text=True,
        timeout=stretched(20),
    )
    assert second.returncode == 1
    assert f"the lab {lab.name!r} has a supervisor already" in second.stderr
    assert lab.status()["ready"]


def test_everything_that_dies_comes_back(lab: Lab) -> None:
    names = [process["name"] for process in lab.status()["processes"]]
    assert {name.rpartition("/")[2] for name in names} == {
        "api",
        "antrea-controller",
        "outside",
        "ovsdb-server",
        "ovs-vswitchd",
        "runtime",
        "kubelet",
        "antrea-agent",
    }
    for name in names:
        killed = lab.kill(name)
        wait_until(lambda name=name, killed=killed: lab.process(name)["pid"] not in (None, killed))  # type: ignore[misc]
    assert cli("status", "--name", lab.name).stdout.count("SIGKILL") == len(names)


def test_a_process_of_another_installation_takes_its_place(lab: Lab, tmp_path: Path) -> None:
    own = Path(command("antrea-agent"))
    other = tmp_path / "bin" / own.name
    other.parent.mkdir()
    other.write_text(f'#!/bin/sh\nANOTHER=version exec {own} "$@"\n')
    other.chmod(0o755)
    restart = ("restart", "--name", lab.name, "node-1/antrea-agent", "--from")

    def is_other() -> bool:
        pid = lab.process("node-1/antrea-agent")["pid"]
        return bool(pid) and b"ANOTHER=version" in Path(f"/proc/{pid}/environ").read_bytes()

    cli(*restart, str(tmp_path))
    wait_until(is_other)
    assert "is not executable: name a virtual environment" in cli(*restart, "/nowhere", check=False).stderr
    cli(*restart, str(own.parents[1]))
    assert not is_other()


def test_commands_run_in_nodes_and_know_their_switch(lab: Lab) -> None:
    shown = cli(
        "exec", "--name", lab.name, "node/node-1", "--", "ovs-vsctl", "--timeout=10", "list-br"
    ).stdout
    assert shown.split() == ["antrea-underlay", "br-int", "br-phy"]
    shown = cli("exec", "--name", lab.name, "node/node-1", "--", "ovs-appctl", "dpif/show").stdout
    assert "antrea-gw0" in shown
    addresses = cli("exec", "--name", lab.name, "node/node-1", "--", "ip", "-br", "addr").stdout
    assert "172.31.0.1" in addresses
    assert (
        "no node 'node-9'" in cli("exec", "--name", lab.name, "node/node-9", "--", "true", check=False).stderr
    )


def test_commands_run_outside_of_the_cluster(lab: Lab) -> None:
    assert OUTSIDE[4] in cli("exec", "--name", lab.name, "outside", "--", "ip", "addr").stdout


def test_the_controller_answers_in_its_own_place(lab: Lab) -> None:
    asked = ("antctl", "query", "endpoint", "-p", "nobody")
    outside = cli("antctl", "--name", lab.name, *asked[1:], check=False).stderr
    assert "antrea-lab exec antrea-controller -- antctl query endpoint" in outside
    inside = cli("exec", "--name", lab.name, "antrea-controller", "--", *asked, check=False).stderr
    assert "could not find any endpoints" in inside, "the controller's own answer"


def test_support_bundles_come_from_every_node(lab: Lab, tmp_path: Path) -> None:
    cli("antctl", "--name", lab.name, "supportbundle", "--dir", str(tmp_path / "all"))
    found = {path.name for path in (tmp_path / "all").iterdir()}
    assert found == {"agent_node-1.tar.gz", "controller.tar.gz", "clusterinfo"}


async def test_nodes_join_and_leave(lab: Lab) -> None:
    assert lab.add_node() == "node-2"
    with pytest.raises(LabError, match="already"):
        lab.add_node("node-2")
    async with lab.client() as client:
        far, near = pods.pod("life/far", node="node-2"), pods.pod("life/near", node="node-1")
        await apply.apply_all(client, [pods.namespace("life"), far, near])
        await lab.wait_pods_ready(client, ["life/far", "life/near"])
        result = cli("probe", "--name", lab.name, "--timeout", "5", "life/near", "life/far:80")
        assert "allowed" in result.stdout
        lab.remove_node("node-2")
        names = [
            item["metadata"]["name"]
            for item in (await client.request("GET", "/api/v1/nodes")).json()["items"]
        ]
        assert names == ["node-1"]
        assert [pod.key for pod in await lab.pods(client, ["life"], everything=True)] == ["life/near"]
        await applier_delete(client, "life", "near")
    assert not any("node-2" in name for name in namespaces_of(lab))
    assert not (lab.directory.node("node-2").path).exists()
    with pytest.raises(LabError, match="no node 'node-2'"):
        lab.remove_node("node-2")


async def test_reboot_erases_volatile_state_and_keeps_a_changed_address(lab: Lab) -> None:
    node = lab.directory.node("node-1")
    async with lab.client() as client:
        await apply.apply_all(client, [pods.namespace("life"), pods.pod("life/boot")])
        (before,) = await lab.wait_pods_ready(client, ["life/boot"])
        (address,) = lab.change_address("node-1")
        (node.run / ".volatile").touch()
        lab.run_on_node("node-1", ["nft", "add", "table", "ip", "volatile"])
        lab.run_on_node("node-1", ["ovs-vsctl", "set", "Open_vSwitch", ".", "external_ids:volatile=1"])
        cli("node", "reboot", "--name", lab.name, "node-1")
        (after,) = await lab.wait_pods_ready(client, ["life/boot"], stretched(60))
        assert after.uid == before.uid
        assert after.netns != before.netns
        for listing in (f"ls -A {node.run}", "nft list tables", "ovs-vsctl list Open_vSwitch"):
            assert "volatile" not in lab.run_on_node("node-1", listing.split()).stdout
        probe = cli("probe", "--name", lab.name, "--timeout", "10", "life/boot", "outside:80")
        assert f"allowed (as {address})" in probe.stdout
        await applier_delete(client, "life", "boot")
    cli("node", "change-address", "--name", lab.name, "node-1", "172.31.0.1")
    assert lab.status()["nodes"][0]["addresses"] == ["172.31.0.1"]


@pytest.mark.parametrize("address", ["172.31.0.1", OUTSIDE[4], "172.31.0.0", "10.0.0.1", "fd00:31::9", "x"])
def test_a_used_or_foreign_node_address_is_rejected(lab: Lab, address: str) -> None:
    with pytest.raises(LabError, match=r"is in use|name a host address in 172\.31\.0\.0/16"):
        lab.change_address("node-1", address)


@pytest.mark.parametrize("keep", [True, False])
async def test_a_reregistered_node_keeps_its_pods_and_cidr_only_on_request(lab: Lab, keep: bool) -> None:
    async with lab.client() as client:
        await apply.apply_all(client, [pods.namespace("again"), pods.pod("again/web", node="node-1")])
        before = (await client.request("GET", NODES.path("node-1"))).json()
        options = ["--keep-pods", "--keep-pod-cidr"] if keep else []
        cli("node", "reregister", "--name", lab.name, *options, "node-1")
        after = (await client.request("GET", NODES.path("node-1"))).json()
        assert after["metadata"]["uid"] != before["metadata"]["uid"]
        assert (after["spec"]["podCIDRs"] == before["spec"]["podCIDRs"]) == keep
        assert bool(await lab.pods(client, ["again"], everything=True)) == keep


# -- ends ---------------------------------------------------------------------------------------------


def test_a_second_lab_lives_beside_the_first_and_a_second_up_says_so(lab: Lab) -> None:
    with running_lab("life", nodes=1) as other:
        assert other.process("api")["pid"] != lab.process("api")["pid"]
        with pytest.raises(LabError, match="up already"):
            other.up(1)
        listed = cli("status", "--all").stdout
        assert lab.name in listed
        assert other.name in listed
    assert lab.status()["ready"]
    assert namespaces_of(other) == []


def nothing_is_left(lab: Lab, token: str) -> None:
    assert namespaces_of(lab) == []
    assert list(processes.of_lab(token)) == []
    assert not lab.directory.path.exists()


def test_down_removes_everything() -> None:
    with running_lab("end", nodes=1) as lab:
        token = lab.directory.facts().token
        report = lab.down()
    assert report.orderly
    assert report.killed == []
    nothing_is_left(lab, token)
    with pytest.raises(LabError, match="there is no lab"):
        lab.down()


def test_what_a_killed_supervisor_leaves_is_removed() -> None:
    with running_lab("end", nodes=1) as lab:
        token = lab.directory.facts().token
        os.kill(lab.status()["pid"], signal.SIGKILL)
        wait_until(lambda: not lab_answers(lab))
        assert len(list(processes.of_lab(token))) > 4
        assert "supervisor does not run" in cli("status", "--name", lab.name, check=False).stderr
        said = cli("down", "--name", lab.name).stderr
    assert "killed what was left" in said
    nothing_is_left(lab, token)


def lab_answers(lab: Lab) -> bool:
    try:
        lab.status()
    except LabError:
        return False
    return True


def test_up_after_a_crash_clears_first() -> None:
    with running_lab("end", nodes=1) as lab:
        first = lab.directory.facts().token
        os.kill(lab.status()["pid"], signal.SIGKILL)
        wait_until(lambda: not lab_answers(lab))
        said: list[str] = []
        lab.up(1, say=said.append)
        assert "supervisor is gone" in said[0]
        assert list(processes.of_lab(first)) == []
        assert lab.status()["ready"]


@pytest.mark.parametrize("seconds", [0.05, 0.3, 0.8, 1.5])
def test_a_supervisor_that_is_killed_while_it_comes_up_leaves_nothing(seconds: float) -> None:
    lab = lab_of_checkout(f"cut-{int(seconds * 100)}")
    argv = [command("antrea-lab"), "up", "--name", lab.name, "--nodes", "2"]
    starting = subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        wait_until(lambda: lab.directory.exists)
        token = lab.directory.facts().token
        time.sleep(seconds)
        for process in processes.of_lab(token):
            if "lab.supervisor" in process.command:
                os.kill(process.pid, signal.SIGKILL)
        assert starting.wait(timeout=stretched(60)) in (0, 1)
    finally:
        starting.kill()
        starting.wait()
        if lab.directory.exists:
            lab.down()
    nothing_is_left(lab, token)
    shutil.rmtree(lab.directory.kept_logs, ignore_errors=True)


def test_namespaces_of_others_are_left_alone() -> None:
    with running_lab("end", nodes=1) as lab:
        foreign = f"{lab.name}-node-2"
        subprocess.run(["ip", "netns", "add", foreign], check=True)
        try:
            with pytest.raises(LabError, match="did not make"):
                lab.add_node("node-2")
            # One of the lab's own is replaced by somebody else's under the same name.
            ours = lab.directory.node_netns("node-1")
            os.kill(lab.status()["pid"], signal.SIGKILL)
            subprocess.run(["ip", "netns", "del", ours], check=True)
            subprocess.run(["ip", "netns", "add", ours], check=True)
            said = cli("down", "--name", lab.name).stderr
            assert "stays" in said
            assert namespaces_of(lab) == [ours, foreign]
        finally:
            for name in (foreign, lab.directory.node_netns("node-1")):
                subprocess.run(["ip", "netns", "del", name], check=False, capture_output=True)


def test_without_nodes_only_the_control_plane_runs() -> None:
    with running_lab("zero", nodes=0) as lab:
        document = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "x"}}
        refused = subprocess.run(
            [command("antrea-lab"), "apply", "--name", lab.name, "-f", "-"],
            input=json.dumps(document), capture_output=True, text=True, timeout=stretched(60), check=False,
        )  # fmt: skip
        assert "does not know Deployment of apps/v1; a lab has no controllers" in refused.stderr
        assert {process["name"] for process in lab.status()["processes"]} == {"api", "antrea-controller"}
        assert namespaces_of(lab) == []
        assert oct(lab.kubeconfig.stat().st_mode & 0o777) == "0o600"
        with pytest.raises(LabError, match="takes no nodes"):
            lab.add_node()
        shown = cli("exec", "--name", lab.name, "antrea-controller", "--", "antctl", "version").stdout
        assert "controllerVersion" in shown
        with Prober(lab.directory.probe_ports):
            pass  # needs no nodes either


async def test_manifests_applied_again_take_back_what_they_no_longer_say() -> None:
    with running_lab("again", nodes=0) as lab:
        async with lab.client() as client:
            spec = {"podSelector": {"matchLabels": {"app": "a"}}, "policyTypes": ["Ingress"]}
            policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "spec": spec}
            policy["metadata"] = {"name": "p"}
            wanted = [pods.pod("default/a"), policy]
            assert [o.what for o in await apply.apply_all(client, wanted)] == ["created", "created"]
            spec["podSelector"] = {"matchLabels": {"role": "b"}}
            assert [o.what for o in await apply.apply_all(client, wanted)] == ["configured", "configured"]
            path = "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies/p"
            assert (await client.request("GET", path)).json()["spec"] == spec
            spec["podSelectr"] = spec.pop("podSelector")
            with pytest.raises(ApiError, match="podSelectr"):
                await apply.apply_all(client, wanted)
        refused = cli("matrix", "--name", lab.name, check=False)
        assert "only the control plane" in refused.stderr

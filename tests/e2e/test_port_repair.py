"""Damage the ports and devices of node-1. The agent repairs them, or says what it cannot repair."""

from __future__ import annotations

import asyncio
import json
import subprocess
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pytest

from agent.core.statefile import StateFile
from agent.features.ports.saved import SavedPort
from antctl.health.conditions import for_installation, reported
from apis.antrea.agentinfos import unprotected_pods
from client.resources import AGENT_INFOS, GROUP_EVENTS, PODS
from lab.handle import Lab
from lab.probing import Outcome, Probe, Prober
from tests.e2e.servicelab import ServiceLab
from tests.support.findings import antctl_status, published
from tests.support.lab import command, running_lab
from tests.support.patience import stretched
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

NODE, AGENT = "node-1", "node-1/antrea-agent"
POLICY = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "no-strangers"},
    "spec": {
        "podSelector": {"matchLabels": {"app": "web"}},
        "ingress": [{"from": [{"podSelector": {"matchLabels": {"app": "client"}}}]}],
    },
}
# A local Pod, another Node's Pod, and the host.
ALLOWED = (("client", "one"), ("client", "two"), (NODE, "one"))


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("ports", family="dual") as running:
        yield running


class Bed(ServiceLab):
    """``port`` is the port of the Pod ``one``, which accepts only the Pod ``client``."""

    port = ""

    async def run(self, script: str) -> str:
        """Run a script on the Node. ``{port}`` and ``{in_pod}`` stand for the port and for nsenter."""
        script = script.format(port=self.port, in_pod=f"nsenter --net={self.pods['one'].netns}")
        done = await asyncio.to_thread(self.lab.run_on_node, NODE, ["sh", "-ec", script], stretched(60))
        return done.stdout.strip()

    async def rows(self) -> list[str]:
        """Return the settings of br-int and its ports that a repair must preserve.

        Suricata's ports come back only when a rule needs them.
        """
        script = """
            ovs-vsctl get Bridge br-int fail_mode protocols external_ids:roundNum
            ovs-vsctl get Interface antrea-gw0 mac_in_use mtu
            for port in $(ovs-vsctl list-ports br-int | grep -v ^antrea-l7-); do
                ovs-vsctl get Port $port name external_ids -- get Interface $port ofport type options
            done
        """
        return (await self.run(script)).splitlines()

    async def works(self) -> None:
        for source, target in ALLOWED:
            await self.expect(source, self.pods[target].ips, {target}, times=1)

    async def is_restored(self, rows: list[str]) -> None:
        await eventually(self.rows, equals=rows, timeout=90, ignoring=subprocess.CalledProcessError)
        await self.works()

    @asynccontextmanager
    async def stranger_stays_out(self) -> AsyncIterator[None]:
        probe = Probe("all", self.namespace("stranger"), self.pods["one"].ip(4), 80, "UDP")
        stream = self._prober.stream(probe, rate=50, timeout=0.5)
        try:
            yield
            now = time.monotonic()
            await eventually(lambda: stream.results(since=now), "a probe after the repair has ended")
        finally:
            stream.stop()
        assert stream.leaks() == []

    @property
    def saved(self) -> Path:
        return self.lab.directory.node(NODE).run / "pod-ports.json"

    async def is_saved(self) -> None:
        await eventually(lambda: self.port in self.saved.read_text(), ignoring=FileNotFoundError)

    @asynccontextmanager
    async def agent_down(self) -> AsyncIterator[None]:
        await self.is_saved()
        await asyncio.to_thread(self.lab.stop_process, AGENT)
        async with self.new_agent(NODE):
            try:
                yield
            finally:
                await asyncio.to_thread(self.lab.start_process, AGENT)

    async def antctl(self, words: str) -> subprocess.CompletedProcess[str]:
        arguments = [command("antctl"), *words.split(), "--kubeconfig", str(self.lab.kubeconfig)]
        run = partial(subprocess.run, arguments, capture_output=True, text=True, timeout=stretched(120))
        return await asyncio.to_thread(run)

    async def status_fails_with(self, text: str) -> None:
        async def fails() -> bool:
            done = await self.antctl("status")
            return done.returncode == 1 and text in " ".join(done.stdout.split())

        await eventually(fails, f"antctl status shows {text!r}", timeout=120, interval=2)

    async def status_passes(self) -> None:
        done = await self.antctl("status --wait 90s")
        assert done.returncode == 0, done.stdout

    async def trace(self, ends: str) -> str:
        return " ".join((await self.antctl(f"traceflow {ends}")).stdout.split())

    async def events(self) -> dict[str, str]:
        """Return the note of each Pod's Event about a broken port, by the Pod's UID."""
        events = json.loads(await self.client.get(GROUP_EVENTS.path(namespace="default")))["items"]
        return {
            each["regarding"]["uid"]: each["note"]
            for each in events
            if (each["reason"], each["type"]) == ("NetworkPortBroken", "Warning")
        }

    async def uid(self) -> str:
        return json.loads(await self.client.get(PODS.path("one", "default")))["metadata"]["uid"]

    async def delete_pod(self) -> None:
        await self.client.delete(PODS.path("one", "default"))
        await eventually(self._has_no_pod, timeout=90)

    async def _has_no_pod(self) -> bool:
        pods = json.loads(await self.client.get(PODS.path(namespace="default")))["items"]
        return all(each["metadata"]["name"] != "one" for each in pods)

    async def prepare(self) -> None:
        await super().prepare()
        self.port = await self.run("ovs-vsctl list-ports br-int | grep ^one-")


@pytest.fixture
async def bed(lab: Lab) -> AsyncIterator[Bed]:
    async with lab.client() as client:
        with Prober(lab.directory.probe_ports) as prober:
            made = Bed(lab, client, prober)
            await made.prepare()
            async with made.given(POLICY):
                await made.expect("stranger", [made.pods["one"].ip(4)], {Outcome.TIMEOUT.value}, times=1)
                await made.works()
                yield made


@pytest.mark.parametrize(
    "damage",
    [
        "ovs-vsctl del-port {port}",
        "ovs-vsctl del-port {port} -- add-port br-int {port}",
        "ovs-vsctl set Interface {port} ofport_request=999",
        "ip link set {port} down",
        "ovs-ofctl -O OpenFlow15 mod-port br-int {port} down",
        "ovs-ofctl -O OpenFlow15 mod-port br-int {port} no-forward",
        "ip link delete {port}",
        "ovs-vsctl del-port antrea-gw0",
        "ovs-ofctl -O OpenFlow15 mod-port br-int antrea-gw0 down",
        "ovs-vsctl del-port antrea-tun0",
        "ovs-vsctl set Interface antrea-tun0 options:dst_port=6099",
        "ovs-ofctl -O OpenFlow15 mod-port br-int antrea-tun0 no-receive",
        "ovs-vsctl del-br br-int",
    ],
)
async def test_damage_is_repaired_and_policies_apply_throughout(bed: Bed, damage: str) -> None:
    rows = await bed.rows()
    async with bed.stranger_stays_out():
        await bed.run(damage)
        await bed.is_restored(rows)


@pytest.mark.parametrize(
    "damage",
    [
        "ip link delete antrea-gw0",
        "ip link delete antrea-underlay",
        "ip link set antrea-underlay down",
        "ovs-vsctl del-br antrea-underlay",
    ],
)
async def test_tap_devices_of_the_userspace_datapath_are_repaired(bed: Bed, damage: str) -> None:
    rows = await bed.rows()
    await bed.run(damage)
    await bed.is_restored(rows)


@pytest.mark.parametrize(
    "damage",
    [
        "ovs-vsctl del-port {port}",
        "ip link delete {port}",
        "ovs-ofctl -O OpenFlow15 mod-port br-int {port} no-receive",
        "ovs-vsctl del-br br-int",
    ],
)
async def test_damage_while_the_agent_is_down_is_repaired(bed: Bed, damage: str) -> None:
    rows = await bed.rows()
    async with bed.stranger_stays_out():
        async with bed.agent_down():
            await bed.run(damage)
        await bed.is_restored(rows)


@pytest.mark.parametrize(
    "step",
    [
        "{in_pod} ip link show eth0",  # the new pair has no addresses yet
        "! ovs-vsctl port-to-br {port} || ip link show {port}",  # the old port is closed
    ],
    ids=["created", "closed"],
)
async def test_a_repair_is_finished_after_the_agent_is_killed_in_it(bed: Bed, step: str) -> None:
    rows, pid = await bed.rows(), bed.lab.process(AGENT)["pid"]
    await bed.is_saved()
    async with bed.stranger_stays_out():
        async with bed.new_agent(NODE):
            await bed.run(f"ip link delete {{port}}; until {step}; do :; done; kill -KILL {pid}")
        await bed.is_restored(rows)


async def test_a_damaged_copy_of_the_ports_is_replaced(bed: Bed) -> None:
    rows = await bed.rows()
    async with bed.agent_down():
        bed.saved.write_text("{")
    await bed.is_restored(rows)
    await bed.is_saved()


async def test_a_copy_that_cannot_be_written_is_a_warning_until_it_can(bed: Bed) -> None:
    findings = partial(published, bed.lab, NODE, "ports")
    async with bed.agent_down():
        bed.saved.unlink()
        bed.saved.mkdir()
    try:
        [(severity, cause)] = await eventually(findings)
    finally:
        bed.saved.rmdir()
    assert severity == "warning"
    assert f"cannot write {bed.saved}: Is a directory" in cause
    await eventually(findings, equals=[])
    await bed.is_saved()


async def test_ports_are_restored_while_vswitchd_is_down(bed: Bed) -> None:
    rows = await bed.rows()
    async with bed.stranger_stays_out():
        await asyncio.to_thread(bed.lab.stop_process, f"{NODE}/ovs-vswitchd")
        try:
            await bed.run("ovs-vsctl --no-wait del-br br-int")
            await eventually(
                partial(bed.run, "ovs-vsctl port-to-br {port}"), ignoring=subprocess.CalledProcessError
            )
        finally:
            await asyncio.to_thread(bed.lab.start_process, f"{NODE}/ovs-vswitchd")
        await bed.is_restored(rows)


async def test_a_port_that_cannot_be_repaired_is_reported_until_it_can(bed: Bed) -> None:
    rows, uid = await bed.rows(), await bed.uid()
    await bed.run("ovs-vsctl add-br other -- set Bridge other datapath_type=none")
    try:
        await bed.run("ovs-vsctl del-port {port} -- add-port other {port}")
        assert "the port of Pod default/one is missing" in await bed.trace("client one:80")
        assert "the Pod cannot send because its port is missing" in await bed.trace("one client:80")
        await bed.status_fails_with(f"The port {bed.port} of Pod default/one is broken")
        assert "belongs to another bridge" in (await eventually(bed.events))[uid]
    finally:
        await bed.run("ovs-vsctl del-br other")
    await bed.is_restored(rows)
    await bed.status_passes()


async def test_a_pod_that_sets_its_interface_down_is_left_alone_and_traceflow_says_so(bed: Bed) -> None:
    await bed.run("{in_pod} ip link set eth0 down")
    await eventually(partial(bed.run, "ovs-vsctl get Interface {port} link_state"), equals="down")
    trace = await bed.trace("client one:80")
    assert "the port of Pod default/one is down" in trace
    assert "Delivered" not in trace
    assert not await bed.run("{in_pod} ip link show eth0 up")
    await bed.delete_pod()


async def test_a_pod_that_replaces_its_interface_is_only_a_warning(bed: Bed) -> None:
    steps = ("set eth0 down", "set eth0 name old", "add eth0 type bridge", "delete old")
    await bed.run("; ".join(f"{{in_pod}} ip link {step}" for step in steps))
    [(severity, cause)] = await eventually(partial(published, bed.lab, NODE, "ports"))
    assert severity == "warning"
    assert "the Pod has another eth0" in cause
    await bed.delete_pod()


async def test_a_pod_that_is_lost_while_the_agent_is_down_is_reported_until_it_is_deleted(bed: Bed) -> None:
    uid = await bed.uid()
    async with bed.agent_down():
        await bed.run("ovs-vsctl del-port {port}; ip link delete {port}")
    await bed.status_fails_with("default/one is broken: it was lost while the agent was down")

    async def has_event() -> bool:
        return uid in await bed.events()

    await eventually(has_event)
    await bed.delete_pod()
    await bed.status_passes()


async def test_a_lost_pod_is_forgotten_although_its_network_namespace_stays(bed: Bed) -> None:
    async with bed.agent_down():
        await bed.run("ovs-vsctl del-port {port}; ip link delete {port}")
        file = StateFile(bed.saved, SavedPort)
        ports = {each.name: each for each in await file.load()}
        ports[bed.port].external_ids["net-ns"] = bed.namespace("client")  # as if a process ID were reused
        await file.save(lambda: list(ports.values()))
    assert bed.port in bed.saved.read_text()
    await bed.delete_pod()
    await eventually(lambda: bed.port not in bed.saved.read_text())
    await eventually(partial(published, bed.lab, NODE, "ports"), equals=[])


async def test_another_device_with_the_name_of_a_saved_port_is_left_alone(bed: Bed) -> None:
    async with bed.agent_down():
        await bed.run("ovs-vsctl del-port {port}; ip link delete {port}; ip link add {port} type bridge")
    try:
        assert bed.port not in await bed.run("ovs-vsctl show")
        await bed.delete_pod()
    finally:
        await bed.run("ip link delete {port}")  # fails if the agent has deleted it


async def test_a_pod_that_ends_during_repairs_leaves_nothing_behind(bed: Bed) -> None:
    uid, deletion = await bed.uid(), asyncio.create_task(bed.delete_pod())
    while not deletion.done():
        await bed.run("ovs-vsctl --if-exists del-port {port}; ip link delete {port} || true")
    await deletion
    # The agent has compared all ports again once it has repaired this one.
    await bed.run("ovs-vsctl del-port antrea-tun0")
    await bed.expect("client", bed.pods["two"].ips, {"two"}, times=1)
    assert bed.port not in await bed.run("ovs-vsctl show; ip link")
    assert uid not in await bed.events()


async def test_a_pod_of_another_plugin_fails_the_status_but_no_installation(lab: Lab, tmp_path: Path) -> None:
    """The last test: it leaves the kubelet with that plugin."""
    config, kubelet = lab.directory.node(NODE).kubelet / "config.json", f"{NODE}/kubelet"
    original = config.read_text()
    ipam = {"type": "host-local", "dataDir": str(tmp_path), "ranges": [[{"subnet": "198.51.100.0/24"}]]}
    other = {"cniVersion": "1.0.0", "name": "other", "plugins": [{"type": "ptp", "ipam": ipam}]}

    async def start_pod(name: str, kubelet_config: str) -> None:
        lab.stop_process(kubelet)
        config.write_text(kubelet_config)
        lab.start_process(kubelet)
        spec = {"nodeName": NODE, "containers": [{"name": "main", "image": "none"}]}
        await client.create(PODS.path(namespace="default"), {"metadata": {"name": name}, "spec": spec})

        async def phase() -> str:
            return json.loads(await client.get(PODS.path(name, "default")))["status"]["phase"]

        await eventually(phase, equals="Running", timeout=120)

    findings = partial(published, lab, NODE, "unprotected-pods")
    async with lab.client() as client:
        await start_pod("ordinary", original)
        await start_pod("early", json.dumps(json.loads(original) | {"cni_config": json.dumps(other)}))
        [(_, cause)] = await eventually(findings, timeout=120)
        assert unprotected_pods(cause) == ["default/early"]
        code, output = await antctl_status(lab)
        assert (code, "default/early" in output) == (1, True)
        info = json.loads(await client.get(AGENT_INFOS.path(NODE)))
        [condition] = [each for each in info["agentConditions"] if each["type"] == "PodsProtected"]
        assert (condition["status"], condition["message"]) == ("False", cause)
        assert [each.severity for each in for_installation(reported(info)) if each.cause == cause] == [
            "warning"
        ]
        await client.delete(PODS.path("early", "default"))
        await eventually(findings, equals=[], timeout=120)

"""The Node's rules after a reboot, as the agent or the systemd unit loads them, with real packets."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import socket
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from agent import config
from agent.container.clean_node import STATE_DIR, remove_files
from agent.core.nodepolicies import saved
from agent.core.nodepolicies.enforcement import TABLE, NodePolicies
from agent.core.nodepolicies.exceptions import boot_exemptions
from agent.core.nodepolicies.saved import FILE, OUTDATED, SKIP, SavedPolicies
from agent.host.netlink import Netlink
from agent.net.model import Action, PolicyRule, ServicePort
from runtime.tasks import Supervisor
from tests.agent.nodepolicies.test_packets import ADDRESSES, ANY, OUT, Host, connect, enforce, into
from tests.agent.nodepolicies.test_packets import hosts as hosts
from tests.agent.nodepolicies.test_ruleset import of_node
from tests.agent.policies.support import Datapath
from tests.support.podnet import inside
from tests.support.smalldisk import small_disk
from tests.support.waiting import eventually

DEPLOY = Path(__file__).parents[3] / "deploy/node-policies"
UNIT = DEPLOY / "antrea-node-policies.service"
DIRECTIVES = dict(re.findall(r"^(\w+)=(.*)", UNIT.read_text(), re.MULTILINE))
REJECT_80 = into("reject-80", 0, Action.REJECT, ServicePort("TCP", 80))
REJECT_81 = into("reject-81", 1, Action.REJECT, ServicePort("TCP", 81), peers=ADDRESSES["other"])
DROP_ALL = (into("in", 0, Action.DROP), of_node("out", OUT, ANY, 0, action=Action.DROP))

needs_systemd = pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="this machine has no systemd")


class Node:
    """A network namespace and a disk. The test runs inside the namespace."""

    def __init__(self, hosts: dict[str, Host], directory: Path) -> None:
        self.hosts, self.directory, self.file = hosts, directory, directory / FILE

    def saved(self, settings: str = "", api: str = "https://api.example:6443") -> SavedPolicies:
        return SavedPolicies(self.directory, TABLE, boot_exemptions(config.parse(settings, "test"), api))

    @asynccontextmanager
    async def agent(
        self, known: Callable[[], bool] = lambda: True, realized: Callable[[], Awaitable] | None = None
    ) -> AsyncIterator[NodePolicies]:
        pods, supervisor, netlink = Datapath(), Supervisor(), Netlink()
        policies = NodePolicies(pods, pods.commit, lambda _: [], known, saved=self.saved())
        if realized:
            policies.keep_table_until(supervisor, realized)
        policies.start(supervisor, netlink, lambda: None)
        try:
            yield policies
        finally:
            await supervisor.close()
            netlink.close()

    async def save_and_reboot(self, *rules: PolicyRule) -> None:
        async with self.agent() as policies:
            await enforce(policies, *rules)
            await eventually(self.file.exists)
        self.flush()

    def flush(self) -> None:
        self.hosts["node"].namespace.run("nft", "flush", "ruleset")

    def closed_ports(self) -> list[int]:
        return [port for port in (80, 81) if connect(self.hosts, "other", "node", port) != "connected"]

    def run_unit(self) -> subprocess.CompletedProcess[str]:
        """Run the unit's command with the unit's capabilities."""
        capability = DIRECTIVES["CapabilityBoundingSet"].lower().replace("cap_", "+")
        # Another user may own the checkout, so the shell gets the script's text.
        script = (DEPLOY / Path(DIRECTIVES["ExecStart"]).name).read_text()
        return subprocess.run(
            ["setpriv", "--inh-caps=-all", f"--bounding-set=-all,{capability}", "sh", "-c", script],
            env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "ANTREA_STATE_DIR": str(self.directory)},
            capture_output=True,
            text=True,
        )

    async def load(self, loader: str) -> str:
        """Load the saved rules, and return the reported problem."""
        if loader == "unit":
            return self.run_unit().stderr
        policies = self.saved()
        assert await policies.load()
        return policies.problem

    def delivers(self, source: str, target: str, source_port: int, port: int) -> bool:
        """Return whether a UDP packet to the address ``target`` arrives on the other host."""
        family = socket.AF_INET6 if ":" in target else socket.AF_INET
        with inside(self.hosts["other" if source == "node" else "node"].namespace.path):
            receiver = socket.socket(family, socket.SOCK_DGRAM)
        with inside(self.hosts[source].namespace.path):
            sender = socket.socket(family, socket.SOCK_DGRAM)
            address = socket.getaddrinfo(target, port, family)[0][4]
        with receiver, sender:
            receiver.bind(("", port))
            receiver.settimeout(2)
            sender.bind(("", source_port))
            try:
                sender.sendto(b"x", address)
                return receiver.recv(1) == b"x"
            except (TimeoutError, PermissionError):
                return False


@pytest.fixture
def node(hosts: dict[str, Host], tmp_path: Path) -> Iterator[Node]:
    made = Node(hosts, tmp_path / STATE_DIR)
    with inside(hosts["node"].namespace.path):
        yield made
    made.flush()


both_loaders = pytest.mark.parametrize("loader", ["agent", "unit"])


@pytest.mark.lab
@both_loaders
async def test_saved_rules_are_enforced_after_a_reboot(node: Node, loader: str) -> None:
    assert await node.load(loader) == ""
    await node.save_and_reboot(REJECT_81)
    assert node.closed_ports() == []
    assert await node.load(loader) == ""
    assert node.closed_ports() == [81]
    assert node.file.stat().st_mode & 0o777 == 0o600


@pytest.mark.lab
@both_loaders
async def test_a_node_that_drops_everything_gets_addresses_and_reaches_antrea(
    node: Node, loader: str
) -> None:
    await node.save_and_reboot(*DROP_ALL)
    assert await node.load(loader) == ""
    for name, address in (("node", "fe80::1/64"), ("other", "fe80::2/64")):
        node.hosts[name].namespace.run("ip", "address", "replace", address, "dev", "eth0", "nodad")
        node.hosts[name].namespace.run("ip", "neighbor", "flush", "dev", "eth0")
    own, other = ADDRESSES["node"], ADDRESSES["other"]
    assert node.delivers("other", own[0], 67, 68), "an unsolicited DHCP reply"
    assert node.delivers("node", other[0], 68, 67)
    assert node.delivers("other", "fe80::1%eth0", 5547, 546), "DHCPv6, after neighbor discovery"
    assert node.delivers("node", "fe80::2%eth0", 546, 547)
    assert node.delivers("other", own[1], 0, 6081), "the tunnel"
    assert connect(node.hosts, "node", "node", 80) == "connected"
    assert not node.delivers("other", own[0], 67, 53), "a DHCP source port opens no other port"
    assert not node.delivers("node", other[0], 68, 53)


@pytest.mark.lab
@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize("ends_connections", [False, True])
async def test_the_agent_exempts_the_api_and_the_ports_of_its_new_settings(
    node: Node, version: int, ends_connections: bool
) -> None:
    await node.save_and_reboot(*(replace(rule, ends_connections=ends_connections) for rule in DROP_ALL))
    cluster_ip = "198.51.100.1" if version == 4 else "2001:db8:1::1"
    family, server = ("ip", "192.0.2.2") if version == 4 else ("ip6", "[2001:db8::2]")
    run = node.hosts["node"].namespace.run
    run("ip", "route", "replace", cluster_ip, "dev", "eth0")
    nat = f"type nat hook output priority -100; {family} daddr {cluster_ip} tcp dport 443 dnat to {server}:80"
    run("nft", f"table {family} proxy {{ chain output {{ {nat}; }}; }}")
    url = f"https://{cluster_ip}" if version == 4 else f"https://[{cluster_ip}]"
    assert await node.saved("tunnelPort: 7000", url).load()
    socket.create_connection((cluster_ip, 443), 10).close()
    node.hosts["other"].listeners[0].accept()[0].close()
    assert node.delivers("other", ADDRESSES["node"][version == 6], 0, 7000)
    assert connect(node.hosts, "node", "other", 81, version) == "dropped"


@pytest.mark.lab
async def test_saved_rules_stay_until_the_controllers_are_complete(node: Node) -> None:
    await node.save_and_reboot(REJECT_80)
    known, realized = asyncio.Event(), asyncio.Event()
    async with node.agent(known.is_set, realized.wait) as policies:
        await policies.commit()
        await eventually(node.closed_ports, equals=[80])
        known.set()  # the controller has answered, but its rules are not set yet
        node.flush()
        await eventually(node.closed_ports, equals=[80])
        await enforce(policies, REJECT_81)
        assert node.closed_ports() == [81]
        await eventually(lambda: "dport 81" in node.file.read_text())
        policies.delete(REJECT_81.id)
        await policies.commit()
        await eventually(lambda: os.listdir(node.directory), equals=[])


@pytest.mark.lab
async def test_a_controller_without_policies_removes_the_saved_rules_at_once(node: Node) -> None:
    await node.save_and_reboot(REJECT_80)
    realized = asyncio.Event()
    async with node.agent(realized.is_set, realized.wait):
        await eventually(node.closed_ports, equals=[80])
        realized.set()
        await eventually(node.file.exists, equals=False, timeout=30)  # sooner than the periodic resync
        await eventually(node.closed_ports, equals=[], timeout=30)


@pytest.mark.lab
@both_loaders
async def test_a_damaged_file_is_reported_and_not_loaded(node: Node, loader: str) -> None:
    await node.save_and_reboot(REJECT_80)
    whole = node.file.read_bytes()
    for damaged in (
        b"",
        whole[: whole.index(b" {")],  # still a valid script
        whole.replace(b"dport 80", b"dport 81"),
        whole.replace(b"format 1", b"format 2"),
        b"\xff\0" * 100,
    ):
        node.file.write_bytes(damaged)
        assert "damaged, or has the format of another version" in await node.load(loader)
        assert TABLE not in node.hosts["node"].namespace.run("nft", "list", "tables")


@pytest.mark.lab
async def test_a_full_disk_is_reported_and_marks_the_old_rules_as_outdated(node: Node) -> None:
    with small_disk(node.directory) as disk:
        await node.save_and_reboot(REJECT_80)
        disk.fill()
        async with node.agent() as policies:
            reports: list[list[str]] = []
            policies.saved.on_problems = reports.append
            await enforce(policies, REJECT_81)
            await eventually(lambda: reports)
            assert "No space left on device" in reports[0][0]
        for loader in ("agent", "unit"):
            await node.load(loader)
            assert node.closed_ports() == [81], "the kernel has newer rules"
        for loader in ("agent", "unit"):
            node.flush()
            assert "outdated" in await node.load(loader)
            assert node.closed_ports() == [80]
        async with node.agent() as policies:
            await enforce(policies, REJECT_81)
            await eventually(lambda: policies.saved.problem)
            disk.empty()
            await eventually(lambda: policies.saved.problem, equals="")
        assert os.listdir(node.directory) == [FILE]
        assert "dport 81" in node.file.read_text()


@pytest.mark.lab
async def test_the_kernel_argument_keeps_the_agent_from_loading(
    node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    await node.save_and_reboot(REJECT_80)
    monkeypatch.setattr(saved, "COMMAND_LINE", tmp_path / "cmdline")
    for argument, closed in ((SKIP, []), (f"{SKIP}=1", []), (f"{SKIP}_not", [80])):
        saved.COMMAND_LINE.write_text(f"ro {argument} quiet\n")
        assert await node.load("agent") == ""
        assert node.closed_ports() == closed


@needs_systemd
@pytest.mark.parametrize(("argument", "starts"), [("quiet", True), (SKIP, False), (f"{SKIP}=1", False)])
def test_the_kernel_argument_keeps_the_unit_from_starting(argument: str, starts: bool) -> None:
    condition = f"ConditionKernelCommandLine={DIRECTIVES['ConditionKernelCommandLine']}"
    environment = {**os.environ, "SYSTEMD_PROC_CMDLINE": f"ro {argument}"}
    done = subprocess.run(["systemd-analyze", "condition", condition], env=environment, capture_output=True)
    assert (done.returncode == 0) == starts, done.stderr


@needs_systemd
def test_systemd_understands_all_of_the_unit(tmp_path: Path) -> None:
    unit = tmp_path / UNIT.name
    unit.write_text(UNIT.read_text().replace("=/usr/local/sbin/", f"={DEPLOY}/"))
    done = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True)
    assert (done.returncode, unit.name in done.stderr) == (0, False), done.stderr


def test_uninstalling_deletes_only_the_saved_rules(tmp_path: Path) -> None:
    directory = tmp_path / STATE_DIR
    directory.mkdir(parents=True)
    for name in (FILE, OUTDATED, f".{FILE}.antrea-0123456789ab.new", "other"):
        (directory / name).touch()
    remove_files(tmp_path)
    assert os.listdir(directory) == ["other"]

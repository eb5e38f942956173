"""With protectNFTables, the agent's rules stay in force when another program flushes the ruleset."""

import asyncio
import signal
import socket
import subprocess
import sys
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio
import yaml

from agent.core.nodepolicies.gaps import FLUSH
from agent.core.nodes.requirements import check_packet_filter
from agent.features.encryption import guard
from agent.host import nft_owner, nft_protection
from agent.host.hostwatch import HostSubscription
from agent.host.netlink import Netlink
from agent.host.nft import NftError, Table
from agent.host.nft_protection import TRIAL, protect_tables
from agent.net.model import Action, ServicePort
from runtime import health, worker
from runtime.tasks import Supervisor
from tests.agent.nodepolicies.test_packets import (  # noqa: F401
    ADDRESSES,
    connect,
    enforce,
    hosts,
    into,
    policies,
)
from tests.agent.nodepolicies.test_saved import REJECT_80, Node
from tests.support.nft import add_newer_set, without_empty_table
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import eventually

# ruff: noqa: F811
pytestmark = pytest.mark.lab

MANIFEST = Path(__file__).parents[3] / "deploy/components/nftables-owner/owner.yaml"
OTHER = ADDRESSES["other"][:1]


@pytest.fixture
def nft(hosts):
    return lambda command: without_empty_table(hosts["node"].namespace.run("nft", *command.split()))


@pytest.fixture
def run_dir(tmp_path_factory):
    return tmp_path_factory.mktemp("run")  # short enough for a socket's path


def accepts(path):
    with socket.socket(socket.AF_UNIX) as client:
        return client.connect_ex(str(path)) == 0


@pytest.fixture
def start_owner(policies, run_dir):
    """The fixture ``policies`` has put this thread into the node's network namespace."""

    async def start():
        command = [sys.executable, "-m", nft_owner.__name__, "--run-dir", run_dir]
        process = stack.enter_context(subprocess.Popen(command))  # noqa: ASYNC220
        stack.callback(process.kill)
        await eventually(lambda: accepts(run_dir / nft_owner.SOCKET))
        return process

    with ExitStack() as stack:
        yield start


@pytest_asyncio.fixture
async def owner(start_owner):
    return await start_owner()


@asynccontextmanager
async def protecting(run_dir, rewrite_tables=lambda: None):
    supervisor = Supervisor()
    try:
        await protect_tables(supervisor, run_dir, run_dir / "cni.sock", rewrite_tables)
        yield supervisor
    finally:
        await supervisor.close(60)
    assert supervisor.failed is None


@pytest_asyncio.fixture(autouse=True)
async def supervisor(owner, nft, run_dir):
    async with protecting(run_dir) as supervisor:
        yield supervisor
    nft("flush ruleset")


async def test_a_flush_leaves_the_latest_rules_in_force(hosts, policies, nft):
    for peers in (["192.0.2.9"], OTHER):  # the second version only changes a set
        await enforce(policies, into("deny", 0, Action.REJECT, ServicePort("TCP", 80), peers=peers))
    nft("flush ruleset")
    assert connect(hosts, "other", "node", 80) == "refused"
    assert connect(hosts, "other", "node", 81) == "connected"

    policies.delete("deny")
    await policies.commit()
    assert connect(hosts, "other", "node", 80) == "connected"
    assert nft("list tables") == ""


async def test_a_starting_agent_protects_the_saved_rules(hosts, supervisor, nft, run_dir, tmp_path):
    node = Node(hosts, tmp_path)
    await node.save_and_reboot(REJECT_80)
    await Table("inet antrea-policies").remove()  # a reboot deletes the copy too
    await supervisor.close(60)
    saved, agent = node.saved(), Supervisor()
    try:
        await saved.guard(agent, has_booted=True)
        async with protecting(run_dir, saved.rewrite):
            await eventually(lambda: "antrea-policies-protected" in nft("list tables"))
            nft("flush ruleset")
            assert node.closed_ports() == [80]
            await eventually(lambda: "table inet antrea-policies\n" in nft("list tables"))
            assert FLUSH not in saved.gaps.incident.findings()
    finally:
        await agent.close()


async def test_saved_rules_are_protected_until_a_controller_replaces_them(hosts, nft, tmp_path):
    node = Node(hosts, tmp_path)
    await node.save_and_reboot(REJECT_80)
    await Table("inet antrea-policies").remove()  # a reboot deletes the copy too
    assert await node.saved().load()
    nft("flush ruleset")
    assert node.closed_ports() == [80]
    async with node.agent():
        await eventually(lambda: nft("list tables"), equals="")


async def test_a_set_of_a_newer_nft_does_not_crash_the_owner(policies, supervisor, owner, nft, run_dir):
    await supervisor.close(60)
    add_newer_set()
    async with protecting(run_dir):
        with pytest.raises(NftError):
            await Table("inet antrea-own").replace("chain invalid {\njump nowhere\n}\n")
        handles = set()
        for peer in ("192.0.2.8", "192.0.2.9"):
            await enforce(policies, into("deny", 0, Action.DROP, peers=[peer]))
            listing = nft("--handle list table inet antrea-policies-protected")
            assert peer in listing
            handles.add(listing.splitlines()[0])
        assert len(handles) == 1  # the second version only changes a set
        await Table("inet antrea-policies").remove()
    assert owner.poll() is None


async def test_the_rules_outlive_the_agent_and_the_owner(hosts, policies, supervisor, owner, nft):
    await enforce(policies, into("deny", 0, Action.REJECT))
    await supervisor.close(60)
    owner.kill()
    await eventually(lambda: nft("list tables") == "table inet antrea-policies\n")
    assert connect(hosts, "other", "node", 80) == "refused"


async def test_a_packet_is_counted_and_logged_once(hosts, policies, nft):
    await policies.counted()
    await enforce(policies, replace(into("deny", 0, Action.REJECT, peers=OTHER), enable_logging=True))
    assert connect(hosts, "other", "node", 80) == "refused"
    assert [packets for _, packets, _ in await policies.counted()] == [1]
    assert nft("list ruleset").count("log prefix") == 1


@pytest.mark.parametrize("name", ["log prefix x", "dup to x", "delete table inet antrea-policies"])
async def test_a_rule_name_is_only_text(hosts, policies, nft, name):
    await enforce(policies, replace(into("deny", 0, Action.REJECT), name=name))
    nft("flush ruleset")
    assert connect(hosts, "other", "node", 80) == "refused"


async def test_a_translated_connection_survives_a_flush(hosts, nft):
    await Table("inet antrea-nat").replace(
        "chain nat {\ntype nat hook prerouting priority dstnat;\ntcp dport 8080 dnat ip to 192.0.2.1:80\n}\n"
    )
    with inside(hosts["other"].namespace.path):
        client = socket.create_connection(("192.0.2.1", 8080), stretched(10))
    with client, hosts["node"].listeners[0].accept()[0] as server:
        nft("flush ruleset")
        server.sendall(b"x")
        assert client.recv(1) == b"x"


async def test_rules_that_are_added_to_a_table_are_protected(nft):
    await guard.guard_new_tunnels("wireguard", guard.Tunnels("geneve", 0), "gw")
    await guard.confine_pods("gw")
    original = nft(f"--stateless list table {guard.TABLE}")
    nft("flush ruleset")
    assert nft("--stateless list ruleset").partition("chain")[2] == original.partition("chain")[2] != ""


async def test_invalid_rules_change_neither_table(nft):
    table = Table("inet antrea-own")
    await table.replace("chain first {\n}\n")
    with pytest.raises(NftError, match=r"^table inet antrea-own: [^{]*No such file[^{]*$"):
        await table.replace("chain second {\njump nowhere\n}\n")
    assert nft("list ruleset").count("chain first") == 2
    await table.replace("chain third {\n}\n")
    assert nft("list ruleset").count("chain third") == 2


@pytest.mark.parametrize("errors", [100, 500])
async def test_many_errors_do_not_fail_the_next_change(nft, errors):
    rule = f'ip saddr 192.0.2.1 tcp sport 1-5 tcp dport 6 counter jump nowhere comment "{"x" * 120}"\n'
    with pytest.raises(NftError):  # the kernel's replies overflow the owner's socket
        await Table("inet antrea-invalid").replace(f"chain invalid {{\n{rule * errors}}}\n")
    await Table("inet antrea-own").replace("chain own {\n}\n")
    assert nft("list ruleset").count("chain own") == 2


@pytest.mark.parametrize("family", ["inet", "ip", "ip6", "netdev"])
async def test_only_changes_by_other_programs_are_reported(nft, family):
    table, netlink = Table(f"{family} antrea-own"), Netlink()
    try:
        netlink.watch.follow(HostSubscription(tables=(table,)))
        await netlink.watch.start()
        await table.replace("chain own {\n}\n")
        assert not table.disturbed()
        nft("flush ruleset")
        await table.replace("chain own {\n}\n")
        assert table.disturbed()
    finally:
        netlink.close()


async def test_the_rules_survive_a_flush_between_two_agents(hosts, policies, supervisor, nft, run_dir):
    await enforce(policies, into("deny", 0, Action.REJECT))
    await supervisor.close(60)
    nft("flush ruleset")
    assert connect(hosts, "other", "node", 80) == "refused"
    async with protecting(run_dir):
        assert connect(hosts, "other", "node", 80) == "refused"
        await enforce(policies, into("deny", 0, Action.REJECT, ServicePort("TCP", 81)))
    nft("flush ruleset")
    assert [connect(hosts, "other", "node", port) for port in (80, 81)] == ["connected", "refused"]


async def test_an_agent_without_protection_releases_the_copies(policies, supervisor, nft, run_dir):
    await enforce(policies, into("deny", 0, Action.REJECT))
    await supervisor.close(60)
    await asyncio.sleep(2.5)  # longer than a release takes
    assert "antrea-policies-protected" in nft("list tables")
    with socket.create_server(str(run_dir / "cni.sock"), family=socket.AF_UNIX):
        await eventually(lambda: nft("list tables") == "table inet antrea-policies\n")
    async with protecting(run_dir):
        await enforce(policies, into("deny", 0, Action.DROP))
    assert "antrea-policies-protected" in nft("list tables")


async def test_a_new_agent_waits_for_the_previous_one(supervisor, nft, run_dir):
    async def next_agent():
        async with protecting(run_dir):
            await Table("inet antrea-own").replace("chain second {\n}\n")
            return nft("list ruleset")

    await Table("inet antrea-own").replace("chain first {\n}\n")
    task = asyncio.create_task(next_agent())
    await asyncio.wait([task], timeout=0.5)
    assert not task.done()
    await supervisor.close(60)
    assert (await task).count("chain second") == 2


@pytest.mark.parametrize("owner_exits", ["before the agent starts", "while the agent runs"])
async def test_rules_change_without_the_owner_and_are_protected_when_it_returns(
    supervisor, owner, start_owner, nft, run_dir, owner_exits
):
    await supervisor.close(60)
    table, netlink = Table("inet antrea-own"), Netlink()
    subscription = netlink.watch.follow(HostSubscription(tables=(table,)))

    def stop_owner(when):
        if when == owner_exits:
            owner.kill()
            owner.wait()

    stop_owner("before the agent starts")
    async with protecting(run_dir, netlink.watch.rewrite_tables):
        stop_owner("while the agent runs")
        await table.replace("chain own {\n}\n")
        assert nft("list tables") == "table inet antrea-own\n"
        await subscription.wait(0.1)
        await start_owner()
        await subscription.wait(stretched(60))
        await table.replace("chain own {\n}\n")
    netlink.close()
    nft("flush ruleset")
    assert "chain own" in nft("list ruleset")


@pytest.mark.parametrize(
    "data",
    [
        b"\0\0\0\1\xc1",
        worker.frame("a path must be bytes"),
        worker.frame(b"/cni.sock") + worker.frame("delete table inet antrea-own-protected\n")[:-1],
    ],
    ids=["not MessagePack", "wrong type", "killed during a write"],
)
async def test_an_invalid_request_changes_nothing(supervisor, nft, run_dir, data):
    await Table("inet antrea-own").replace("chain own {\n}\n")
    await supervisor.close(60)
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(run_dir / nft_owner.SOCKET))
        client.sendall(data)
    async with protecting(run_dir):
        assert Table.protection
        assert nft("list ruleset").count("chain own") == 2


def is_live(run_dir):
    """Run the liveness probe of the DaemonSet."""
    manifest = yaml.safe_load(MANIFEST.read_text())
    command = manifest["spec"]["template"]["spec"]["containers"][0]["livenessProbe"]["exec"]["command"]
    return subprocess.call([word.replace("/var/run/antrea", str(run_dir)) for word in command]) == 0


@pytest.mark.parametrize("agent_restarts", [False, True])
@pytest.mark.parametrize("ending", [signal.SIGKILL, signal.SIGCONT], ids=["restarted", "resumed"])
async def test_tables_change_while_the_owner_hangs_and_its_probe_fails(
    supervisor, owner, start_owner, nft, run_dir, monkeypatch, agent_restarts, ending
):
    table, removed = Table("inet antrea-own"), Table("inet antrea-removed")
    for each in (table, removed):
        await each.replace("chain first {\n}\n")
    assert is_live(run_dir)
    owner.send_signal(signal.SIGSTOP)
    async with AsyncExitStack() as stack:
        with monkeypatch.context() as patch:
            patch.setattr(nft_protection, "TIMEOUT", 0.1)
            if agent_restarts:
                await supervisor.close(60)
                await stack.enter_async_context(protecting(run_dir))
            await table.replace("chain second {\n}\n")
        await table.replace("chain third {\n}\n")
        await removed.remove()
        assert "chain third" in nft("list table inet antrea-own")
        await eventually(lambda: is_live(run_dir), equals=False)
        assert nft_protection.HUNG in health.findings()

        owner.send_signal(ending)
        if ending == signal.SIGKILL:
            owner.wait()
            await start_owner()
        await eventually(lambda: Table.protection, timeout=120)
        assert is_live(run_dir)
        assert nft_protection.HUNG not in health.findings()
        assert "chain second" not in nft("list ruleset")
        assert "antrea-removed" not in nft("list tables")
        await table.replace("chain fourth {\n}\n")
        assert nft("list ruleset").count("chain fourth") == 2


async def test_an_agent_that_exits_while_it_connects_does_not_block_the_next(supervisor, run_dir):
    await supervisor.close(60)
    with socket.socket(socket.AF_UNIX) as agent, agent.makefile("rb") as responses:
        agent.connect(str(run_dir / nft_owner.SOCKET))
        agent.sendall(worker.frame(b"/cni.sock") + worker.frame(f"table inet {TRIAL} {{ flags owner; }}\n"))
        assert worker.receive(responses, str) == ""
    await check_packet_filter(egress=False)  # as an agent without protectNFTables does


@pytest.mark.parametrize("remaining", ["both tables", "the copy", "the original"])
async def test_a_packet_is_duplicated_once(hosts, owner, nft, remaining):
    address = ADDRESSES["node"][0]
    rule = f"udp dport 5300 dup to {OTHER[0]}"
    hook = "type filter hook prerouting priority"
    await Table("ip antrea-own").replace(f"chain relay {{\n{hook} 0;\n{rule}\n{rule}\n}}\n")
    if remaining == "the copy":
        nft("flush ruleset")
    elif remaining == "the original":
        owner.kill()
        await eventually(lambda: "protected" not in nft("list tables"))
    counter = Table("ip counter-of-test")
    nft(
        "table ip counter-of-test { chain out { type filter hook postrouting priority 0 ; "
        f"udp dport 5300 counter ; }} ; chain marked {{ {hook} 1 ; meta mark != 0 counter ; }} ; }}"
    )
    with inside(hosts["node"].namespace.path):
        server = socket.socket(type=socket.SOCK_DGRAM)
    with inside(hosts["other"].namespace.path):
        client = socket.socket(type=socket.SOCK_DGRAM)
    with server, client:
        server.bind((address, 5300))
        server.settimeout(stretched(10))
        client.sendto(b"x", (address, 5300))
        assert server.recv(1) == b"x"
    duplicates, marked = (packets for packets, _ in await counter.counters())
    assert (duplicates, marked) == (2, remaining == "the original")  # one duplicate for each rule

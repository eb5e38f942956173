"""Rules that are applied to a node, and real packets to it and from it."""

from __future__ import annotations

import asyncio
import ipaddress
import itertools
import random
import socket
import struct
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
import pytest_asyncio

from agent.core.nodepolicies.enforcement import TABLE, NodePolicies, remove_table
from agent.host.netlink import Netlink
from agent.net.model import Action, Direction, PolicyRule, Precedence, ServicePort
from tests.agent.nodepolicies.test_ruleset import of_node
from tests.agent.policies.support import Datapath
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

IN, OUT = Direction.INGRESS, Direction.EGRESS
ANY = ("0.0.0.0/0", "::/0")
ADDRESSES = {"node": ("192.0.2.1", "2001:db8::1"), "other": ("192.0.2.2", "2001:db8::2")}
MORE = [*(f"192.0.2.{n}" for n in (3, 4, 9)), *(f"2001:db8::{n}" for n in (3, 4, 9))]  # of the other one
PORTS = (80, 81)
TUNNEL = 6081
PATIENCE = 0.3  # seconds for an answer on this machine; who waits longer asks again


@dataclass
class Host:
    """A network namespace in which somebody listens."""

    namespace: Namespace
    ips: tuple[str, str]
    listeners: list[socket.socket] = field(default_factory=list)


@pytest.fixture(scope="module")
def hosts() -> Iterator[dict[str, Host]]:
    with ExitStack() as stack:
        found = {
            name: Host(stack.enter_context(Namespace(unique(f"aonp-{name}"))), ips)
            for name, ips in ADDRESSES.items()
        }
        node, other = found.values()
        node.namespace.run(
            "ip", "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", other.namespace.name
        )
        for host in found.values():
            host.namespace.run("ip", "addr", "add", f"{host.ips[0]}/24", "dev", "eth0")
            host.namespace.run("ip", "addr", "add", f"{host.ips[1]}/64", "dev", "eth0", "nodad")
            host.namespace.run("ip", "link", "set", "eth0", "up")
            host.namespace.run("ip", "link", "set", "lo", "up")
            with inside(host.namespace.path):
                for limit in ("ipv4/icmp_ratelimit", "ipv6/icmp/ratelimit"):
                    Path("/proc/sys/net", limit).write_text("0")
                host.listeners = [
                    stack.enter_context(
                        socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True)
                    )
                    for port in PORTS
                ]
        for ip in MORE:
            length, flags = ("64", ["nodad"]) if ":" in ip else ("24", [])
            other.namespace.run("ip", "addr", "add", f"{ip}/{length}", "dev", "eth0", *flags)
        yield found


def of(pods: Datapath, known: bool | asyncio.Event = True) -> NodePolicies:
    return NodePolicies(
        pods,
        pods.commit,
        lambda rule: [f"{rule} is refused"],
        known=lambda: known if isinstance(known, bool) else known.is_set(),
        exceptions=[f"udp dport {TUNNEL}"],
    )


@pytest_asyncio.fixture
async def policies(hosts: dict[str, Host]) -> AsyncIterator[NodePolicies]:
    """Those of the node, whose packet filter is empty before and after."""
    with inside(hosts["node"].namespace.path):
        yield of(Datapath())
        await remove_table()


@asynccontextmanager
async def running(
    policies: NodePolicies, on_failures: Callable[[], None] = lambda: None
) -> AsyncIterator[None]:
    netlink = Netlink()
    task = asyncio.create_task(policies.run(netlink, on_failures))
    try:
        yield
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        netlink.close()


def connect(hosts: dict[str, Host], source: str, target: str, port: int, version: int = 4) -> str:
    address = hosts[target].ips[version == 6]
    for patience in (PATIENCE, 1.0):
        with inside(hosts[source].namespace.path):
            sock = socket.socket(socket.AF_INET6 if version == 6 else socket.AF_INET)
        with sock:
            if target != source:
                sock.bind((hosts[source].ips[version == 6], 0))
            sock.settimeout(patience)
            try:
                sock.connect((address, port))
                hosts[target].listeners[PORTS.index(port)].accept()[0].close()  # they hold few
                return "connected"
            except ConnectionRefusedError:
                return "refused"
            except TimeoutError:
                continue
    return "dropped"


async def enforce(policies: NodePolicies, *rules: PolicyRule) -> None:
    for rule in rules:
        policies.set(rule)
    await policies.commit()
    assert [policies.failures(rule.id) for rule in rules] == [[]] * len(rules)


def into(name: str, place: int, action: Action, *services: ServicePort, peers: object = ANY) -> PolicyRule:
    return of_node(name, IN, peers, place, action=action, services=services)


@pytest.mark.parametrize("version", [4, 6])
async def test_what_comes_to_the_node_is_decided_by_the_first_rule_that_holds(
    hosts: dict[str, Host], policies: NodePolicies, version: int
) -> None:
    port80 = ServicePort("TCP", 80)
    await enforce(
        policies,
        into("allow", 0, Action.ALLOW, port80, ServicePort("UDP", 53), peers=ADDRESSES["other"]),
        into("reject", 1, Action.REJECT, ServicePort("TCP", 81, 90)),
        into("drop", 2, Action.DROP),
    )
    assert connect(hosts, "other", "node", 80, version) == "connected"
    assert connect(hosts, "other", "node", 81, version) == "refused"
    assert connect(hosts, "node", "other", 81, version) == "connected", "answers come back"
    assert connect(hosts, "node", "node", 81, version) == "connected", "the node reaches itself"
    policies.delete("allow")
    await policies.commit()
    assert connect(hosts, "other", "node", 80, version) == "dropped"


async def test_what_leaves_the_node(hosts: dict[str, Host], policies: NodePolicies) -> None:
    out = of_node("out", OUT, ["192.0.2.0/24"], 0, action=Action.DROP, services=(ServicePort("TCP", 80),))
    await enforce(policies, out)
    assert connect(hosts, "node", "other", 80) == "dropped"
    assert connect(hosts, "node", "other", 81) == "connected"
    assert connect(hosts, "other", "node", 80) == "connected"


_pings = itertools.count(1)


def ping(hosts: dict[str, Host], version: int) -> bool:
    """Whether the node answers the other one. Each is a connection of its own: with an older one's number it
    would pass as a part of that."""
    family, protocol = (socket.AF_INET, 1) if version == 4 else (socket.AF_INET6, 58)
    number = next(_pings)
    kind, checksum, answer = (8, 0xF7FF - number, 0) if version == 4 else (128, 0, 129)  # IPv6: the kernel's
    request = struct.pack("!BxHHxx", kind, checksum, number)
    with inside(hosts["other"].namespace.path):
        sock = socket.socket(family, socket.SOCK_RAW, protocol)
    with sock:
        sock.bind((hosts["other"].ips[version == 6], 0))
        sock.settimeout(1.0)
        sock.sendto(request, (hosts["node"].ips[version == 6], 0))
        try:
            while sock.recv(100)[20 if version == 4 else 0] != answer:
                pass
        except TimeoutError:
            return False
        return True


async def test_messages_of_icmp_by_their_numbers(hosts: dict[str, Host], policies: NodePolicies) -> None:
    """IPv6 counts them in its own way, and finds its neighbours whatever rules say."""
    assert ping(hosts, 4)
    assert ping(hosts, 6)
    logged = {"enable_logging": True, "log_label": "a label that is too long"}
    echo = into("echo", 0, Action.DROP, ServicePort("ICMP", icmp_type=8, icmp_code=0), ServicePort("SCTP", 9))
    await enforce(policies, replace(echo, **logged))  # type: ignore[arg-type]
    assert not ping(hosts, 4)
    assert ping(hosts, 6)
    await enforce(policies, into("all", 1, Action.DROP, ServicePort("ICMP")))
    hosts["other"].namespace.run("ip", "neigh", "flush", "dev", "eth0")
    assert not ping(hosts, 6)
    assert connect(hosts, "other", "node", 80, 6) == "connected"


async def test_rules_of_an_earlier_agent_hold_until_the_policies_are_known(
    hosts: dict[str, Host], policies: NodePolicies
) -> None:
    await enforce(policies, into("drop", 0, Action.DROP))
    known = asyncio.Event()
    second = of(Datapath(), known)
    await second.commit()
    assert connect(hosts, "other", "node", 80) == "dropped"
    known.set()
    await second.commit()
    assert connect(hosts, "other", "node", 80) == "connected"


async def test_rules_of_pods_go_on_when_the_packet_filter_fails(
    hosts: dict[str, Host], policies: NodePolicies, monkeypatch: pytest.MonkeyPatch
) -> None:
    pods = Datapath()
    policies = of(pods)
    monkeypatch.setattr("agent.host.nft.shutil.which", lambda *_, **__: None)
    of_pod = replace(into("pod", 0, Action.DROP), on_node=False)
    policies.set(into("node", 0, Action.DROP))
    policies.set(of_pod)
    await policies.commit()
    assert pods.committed == {"pod": of_pod}
    (failure,) = policies.failures("node")
    assert "the command nft is missing" in str(failure)
    assert policies.failures("pod") == ["pod is refused"]
    assert policies.has_outdated_peers

    monkeypatch.undo()
    better = asyncio.Event()
    async with running(policies, better.set):
        await asyncio.wait_for(better.wait(), 20)
    assert policies.failures("node") == []
    assert not policies.has_outdated_peers
    assert connect(hosts, "other", "node", 80) == "dropped"


async def test_flushed_table_is_restored_before_the_next_resync(
    hosts: dict[str, Host], policies: NodePolicies
) -> None:
    await enforce(policies, into("drop", 0, Action.DROP, peers=ADDRESSES["other"]))
    async with running(policies):
        for command in (["flush", "ruleset"], ["flush", "table", *TABLE.split()]):
            hosts["node"].namespace.run("nft", *command)
            # Sooner than the periodic resync.
            await eventually(lambda: connect(hosts, "other", "node", 80), equals="dropped", timeout=20)
        policies.set(into("drop", 0, Action.DROP, peers=["192.0.2.9"]))
        await policies.commit()
        assert connect(hosts, "other", "node", 80) == "connected"


async def test_the_table_goes_with_the_last_rule_and_with_the_gate(
    hosts: dict[str, Host], policies: NodePolicies
) -> None:
    node = hosts["node"].namespace
    await enforce(policies, into("drop", 0, Action.DROP))
    assert TABLE in node.run("nft", "list", "tables")
    policies.delete("drop")
    await policies.commit()
    assert TABLE not in node.run("nft", "list", "tables")
    await enforce(policies, into("drop", 0, Action.DROP))
    for _ in range(2):
        await remove_table()
        assert TABLE not in node.run("nft", "list", "tables")


# --- any rules, against what their order means ---

SOURCES = [*ADDRESSES["other"], *MORE]
PEERS = [[ip] for ip in SOURCES] + [["192.0.2.0/29"], ["2001:db8::/125"], ["192.0.2.2/31", "192.0.2.9"], ANY]
PORTS_OF_RULES = [(), (ServicePort("UDP", 80),), (ServicePort("UDP", 80, 81),), (ServicePort("TCP"),)]
PORTS_OF_RULES += [(ServicePort("TCP", 80), ServicePort("UDP", 81))]


def some_rules(chance: random.Random) -> list[PolicyRule]:
    tiers, priorities = (50, 250, 253), (1.0, 5.5)
    places = {(chance.choice(tiers), chance.choice(priorities), chance.randrange(3)) for _ in range(5)}
    return [
        replace(
            into(
                f"r{number}",
                0,
                chance.choice((Action.ALLOW, Action.DROP, Action.REJECT)),
                *chance.choice(PORTS_OF_RULES),
                peers={peer for _ in range(2) for peer in chance.choice(PEERS)},
            ),
            precedence=Precedence(*place),
        )
        for number, place in enumerate(places)
    ]


def decided(rules: Sequence[PolicyRule], source: str, port: int) -> Action:
    """What becomes of a UDP packet."""
    ip = ipaddress.ip_address(source)
    for rule in sorted(rules, key=lambda rule: rule.precedence):  # type: ignore[arg-type, return-value]
        if any(ip in ipaddress.ip_network(peer) for peer in rule.sources) and (  # type: ignore[arg-type]
            not rule.services
            or any(
                service.protocol == "UDP" and service.port <= port <= (service.end_port or service.port)  # type: ignore[operator]
                for service in rule.services
            )
        ):
            assert rule.action is not None
            return rule.action
    return Action.ALLOW


def seen(hosts: dict[str, Host], listeners: dict[int, socket.socket]) -> dict[tuple[str, int], Action]:
    """What becomes of a packet from each source to each port. The last one goes where nobody stops it, and
    none overtakes another."""
    senders: dict[tuple[str, int], socket.socket] = {}
    found: dict[tuple[str, int], Action] = {}
    with ExitStack() as stack:
        for source in SOURCES:
            for port in (*PORTS, TUNNEL):
                six = ":" in source
                with inside(hosts["other"].namespace.path):
                    sender = stack.enter_context(
                        socket.socket(socket.AF_INET6 if six else socket.AF_INET, socket.SOCK_DGRAM)
                    )
                sender.bind((source, 0))
                sender.connect((ADDRESSES["node"][six], port))
                sender.send(source.encode())
                senders[source, port] = sender
        for _ in SOURCES:
            listeners[TUNNEL].recv(100)
        for port in PORTS:
            listeners[port].setblocking(False)
            try:
                while True:
                    found[listeners[port].recv(100).decode(), port] = Action.ALLOW
            except BlockingIOError:
                pass
        for key, sender in senders.items():
            if key[1] != TUNNEL and key not in found:
                error = sender.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                found[key] = Action.REJECT if error else Action.DROP
    return found


async def test_any_rules_decide_in_their_order(hosts: dict[str, Host], policies: NodePolicies) -> None:
    chance = random.Random(7)
    with ExitStack() as stack:
        listeners = {}
        for port in (*PORTS, TUNNEL):
            listeners[port] = stack.enter_context(socket.socket(socket.AF_INET6, socket.SOCK_DGRAM))
            listeners[port].bind(("::", port))
            listeners[port].settimeout(10)
        before: list[PolicyRule] = []
        for _ in range(40):
            rules = some_rules(chance)
            for rule in before:
                policies.delete(rule.id)
            await enforce(policies, *rules)
            wanted = {(source, port): decided(rules, source, port) for source in SOURCES for port in PORTS}
            assert seen(hosts, listeners) == wanted, rules
            before = rules


async def test_rules_count_and_staged_ones_do_nothing_else(
    hosts: dict[str, Host], policies: NodePolicies
) -> None:
    async def counted() -> list[tuple[str, int, int]]:
        return sorted((rule.id, packets, size) for rule, packets, size in await policies.counted())

    assert await counted() == []
    staged = replace(into("staged", 1, Action.DROP), staged=True)
    allow = into("allow", 0, Action.ALLOW, ServicePort("UDP", 53), ServicePort("TCP", 80))
    await enforce(policies, allow, replace(staged, name="x counter packets 9 bytes 9"))
    assert [connect(hosts, "other", "node", port) for port in (80, 81, 81)] == ["connected"] * 3
    assert await counted() == [("allow", 1, 60), ("staged", 2, 120)]

    assert connect(hosts, "other", "node", 80) == "connected"  # not lost when the table is replaced
    await enforce(policies, replace(staged, action=Action.ALLOW), into("reject", 2, Action.REJECT))
    assert connect(hosts, "other", "node", 81) == "refused", "a staged rule allows nothing"
    assert await counted() == [("allow", 1, 60), ("reject", 1, 60), ("staged", 1, 60)]


async def test_rules_stay_while_the_node_object_is_missing(
    hosts: dict[str, Host], policies: NodePolicies, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agent.core.nodepolicies.enforcement.RECHECK", 0.05)
    restarted = of(Datapath())
    policies.node_is_missing = restarted.node_is_missing = missing = AsyncMock(return_value=True)
    await enforce(policies, into("reject", 1, Action.REJECT))
    policies.delete("reject")
    for agent in (policies, restarted):
        await agent.commit()
        assert connect(hosts, "other", "node", 80) == "refused"
    async with running(policies):
        asked = missing.await_count
        await eventually(lambda: missing.await_count > asked + 2)
        missing.return_value = False
        await eventually(lambda: connect(hosts, "other", "node", 80) == "connected")

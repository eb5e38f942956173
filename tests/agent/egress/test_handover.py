"""Both sides of a handover against real conntrack tables. Whole moves are in tests/e2e/test_egress.py."""

from __future__ import annotations

import asyncio
import socket
import subprocess
import sys
from collections.abc import Coroutine, Iterator
from contextlib import closing
from ipaddress import ip_address, ip_network
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from agent.core.nodes.objects import NodeFacts
from agent.features.egress.handover import bindings, protocol
from agent.features.egress.handover.coordinator import Coordinator
from agent.features.egress.handover.copies import Copies
from agent.features.egress.handover.guard import ResetGuard
from agent.features.egress.handover.protocol import Binding, Request, Response, Step
from agent.features.egress.handover.receiver import Arrival, Receiver
from agent.features.egress.handover.sender import Departure, Sender
from agent.features.egress.handover.standby import Snapshot, Standby
from agent.features.egress.hostips import HostAddresses
from agent.features.egress.inputs import Egress
from agent.features.egress.memberlist.exchange import LARGEST
from agent.features.egress.memberlist.sealing import OVERHEAD
from agent.features.egress.placement import Claim, Placement, choose_standbys, place
from agent.features.egress.ring import Ring
from agent.host.netlink import Netlink
from apis.antrea.egresses import EgressStatus
from tests.agent.memberlist.nodes import nodes
from tests.agent.pipeline.nodes import NODE1
from tests.support.nft import without_empty_table
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside
from tests.support.virtualtime import takes
from tests.support.waiting import eventually

IP, OTHER_IP, NODE_IP, POD, SERVER = map(
    ip_address, ("192.0.2.100", "192.0.2.101", "192.0.2.2", "10.77.2.5", "198.51.100.1")
)
NODES = [NodeFacts("old", (NODE_IP,), (NODE_IP,), (ip_network("10.77.2.0/24"),))]


def binding(port: int, **changes: Any) -> Binding:
    ends = POD.packed, port, SERVER.packed, 443
    state = bindings.ESTABLISHED, bindings.SEEN_REPLY | bindings.ASSURED, 3600
    return replace(Binding(IP.packed, port + 1000, socket.IPPROTO_TCP, *ends, *state), **changes)


def in_kernel() -> set[Binding]:
    async def read() -> set[Binding]:
        return {replace(each, timeout=3600) async for each in bindings.export([IP.packed, OTHER_IP.packed])}

    return run(read())


def run(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Use a new event loop, whose threads inherit the network namespace."""
    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        return runner.run(coroutine)


@pytest.fixture
def host() -> Iterator[Namespace]:
    with Namespace(unique("hand")) as namespace, inside(namespace.path):
        yield namespace


class OldOwner:
    """A peer that sends one page of connections. With ``remaining``, it exits before the next."""

    def __init__(self, page: list[Binding], remaining: int = 0, nonce: bytes = b"") -> None:
        self.page, self.remaining, self.nonce = page, remaining, nonce
        self.rejected = 0

    async def __call__(self, peer: str, data: bytes) -> bytes | None:
        request = msgspec.msgpack.decode(data, type=Request)
        if request.step is Step.NEXT_PAGE:
            return None
        self.rejected = request.rejected.get(IP.packed, 0)
        page, self.page = self.page, []
        ips, remaining = [IP.packed, OTHER_IP.packed], {IP.packed: self.remaining}
        return msgspec.msgpack.encode(Response(self.nonce or request.nonce, ips, page, remaining))


async def receive(transport: protocol.Transport) -> list[str]:
    """Run an arrival, check that the IP gets assigned, and return the Events' messages."""
    move, losses = Arrival(IP, "old", deferred=True), []
    receiver = Receiver(
        NODE1,
        "old",
        [move],
        transport,
        ResetGuard(6081),
        move.assigned.set,
        lambda _, note: losses.append(note),
    )
    await receiver.run(NODES)
    assert not move.deferred
    return losses


@pytest.mark.lab
def test_only_connections_from_pods_to_the_outside_with_the_moving_ip_are_imported(host: Namespace) -> None:
    valid = [binding(1), binding(2, protocol=socket.IPPROTO_UDP, tcp_state=0)]
    invalid = [
        binding(3, source=SERVER.packed),
        binding(4, destination=(POD + 1).packed),
        binding(5, destination=NODE_IP.packed),
        binding(6, destination=bytes(16)),
        binding(7, protocol=socket.IPPROTO_SCTP),
        binding(8, egress_port=valid[0].egress_port),
    ]
    peer = OldOwner([*valid, *invalid, binding(9, egress_ip=OTHER_IP.packed)])
    assert run(receive(peer)) == []
    assert (in_kernel(), peer.rejected) == (set(valid), len(invalid))


@pytest.mark.lab
def test_an_import_replaces_entries_of_the_same_ip_only(host: Namespace) -> None:
    foreign = binding(2, egress_ip=OTHER_IP.packed)
    assert not bindings.create([binding(1, egress_port=9), foreign])
    assert bindings.create([binding(1), binding(2)]) == {binding(2)}
    assert in_kernel() == {binding(1), foreign}


@pytest.mark.lab
def test_the_amount_is_limited(host: Namespace, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(protocol, "MAX_CONNECTIONS", 250)
    peer = OldOwner([binding(port) for port in range(1, 301)])
    run(receive(peer))
    assert (len(in_kernel()), peer.rejected) == (250, 50)


@pytest.mark.lab
@pytest.mark.parametrize(
    ("peer", "message", "imported"),
    [
        (OldOwner([binding(1)], remaining=4), "4 of 5 connections were not received from Node old", 1),
        (OldOwner([binding(1)], nonce=b"replayed"), "responded to a different request", 0),
        (OldOwner([binding(1, source_port=70_000)]), "sent an invalid response", 0),
        (OldOwner([binding(1)] * (protocol.PAGE_SIZE + 1)), "sent an invalid response", 0),
    ],
)
def test_the_ip_arrives_after_a_failure(host: Namespace, peer: OldOwner, message: str, imported: int) -> None:
    (loss,) = run(receive(peer))
    assert message in loss
    assert len(in_kernel()) == imported


@pytest.mark.lab
@pytest.mark.parametrize(
    ("last_step", "delayed", "loss", "connections"),
    [
        (Step.START, True, "1 of 2 connections were not received from Node old", {binding(1), binding(2)}),
        (Step.RELEASE, False, f"Node old, which may still have {IP}: restart its agent", {binding(1)}),
    ],
    ids=["during-the-copy", "after-the-copy"],
)
def test_an_old_agent_that_stops_for_good_is_reported_and_replaced(
    host: Namespace, tmp_path: Path, last_step: Step, delayed: bool, loss: str, connections: set[Binding]
) -> None:
    """The new owner is the standby, and its copy completes a partial import."""
    peer, steps, delays, losses = OldOwner([binding(1)], remaining=int(delayed)), [], [], []

    async def request(node: str, data: bytes) -> bytes | None:
        steps.append(msgspec.msgpack.decode(data, type=Request).step)
        return None if steps[-1] is Step.RELEASE else await peer(node, data)

    async def responds(node: str) -> bool:
        return last_step not in steps

    async def move() -> None:
        copies = Copies(tmp_path / "copies")
        copies.put(IP.packed, [binding(2)])
        await copies.save()
        gossip = SimpleNamespace(alive={"old"}, serve=lambda _: None, request=request, responds=responds)
        status = EgressStatus(egress_node="old", egress_ip=str(IP))
        egress = Egress("web", "", "", "", str(IP), "pool", None, status)
        with closing(Netlink()) as netlink:
            async with asyncio.TaskGroup() as tasks:
                supervisor = SimpleNamespace(start=lambda name, job, on_crash: tasks.create_task(job()))
                known, addresses = SimpleNamespace(known={"old": NODES[0]}), HostAddresses(netlink, NODE1)
                new = Coordinator(NODE1, known, gossip, addresses, supervisor, 6081, tmp_path / "copies")
                new.on_delay = lambda _, note: (delays.append(note), gossip.alive.clear())
                new.on_loss = lambda _, note: losses.append(note)
                await eventually(
                    lambda: new.plan([egress], {"web": Placement(NODE1.name)}, {})["web"].node,
                    equals=NODE1.name,
                )
                await new.restore([IP])
                new.applied([IP])

    run(move())
    assert (len(delays), [loss in each for each in losses]) == (delayed, [True])
    assert in_kernel() == connections


async def stalled(peer: str, data: bytes) -> None:
    await asyncio.Event().wait()


@pytest.mark.lab
@pytest.mark.usefixtures("virtual_time")
async def test_new_owner_takes_the_ip_after_10_seconds_if_the_peer_stalls(host: Namespace) -> None:
    with takes(10):
        losses = await receive(stalled)
    assert losses == ["No connections were received from Node old: the handover did not finish within 10 s"]


@pytest.mark.lab
@pytest.mark.usefixtures("virtual_time")
async def test_old_owner_releases_the_ip_after_15_seconds_if_the_peer_stalls(host: Namespace) -> None:
    bindings.create([binding(1), binding(2), binding(3, tcp_state=7), binding(4, egress_ip=OTHER_IP.packed)])
    move, losses = Departure(IP, "new"), []
    sender = Sender(stalled, ResetGuard(6081), lambda: None, lambda _, note: losses.append(note), bgp=False)
    with takes(15):
        await sender.run("new", [move])
    assert not move.held
    reason = "the handover did not finish within 15 s"
    assert losses == [f"2 of 2 connections were not handed over to Node new: {reason}"]


@pytest.mark.lab
@pytest.mark.usefixtures("virtual_time")
async def test_old_owner_keeps_the_ip_until_another_node_has_it(host: Namespace) -> None:
    move, delays, taken = Departure(IP, "new"), [], False
    sender = Sender(stalled, ResetGuard(6081), lambda: None, print, bgp=False)
    sender.may_keep, sender.report_delay = lambda ip: not taken, lambda ip, note: delays.append(note)
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(sender.run("new", [move]))
        await asyncio.sleep(10 * protocol.MOVE_TIMEOUT)
        held, taken = move.held, True
    assert (held, move.held) == (True, False)
    assert delays == [f"Node new has not taken {IP}, so it stays where it is"]


@pytest.mark.lab
def test_old_owner_releases_the_ip_to_an_agent_without_the_handover(host: Namespace) -> None:
    async def closes(peer: str, data: bytes) -> None:
        return None

    move = Departure(IP, "new")
    sender = Sender(closes, ResetGuard(6081), lambda: None, print, bgp=False, may_keep=lambda ip: True)
    run(sender.run("new", [move]))
    assert not move.held


@pytest.mark.lab
def test_connections_are_sent_in_pages_and_again_only_if_they_change(
    host: Namespace, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(protocol, "PAGE_SIZE", 2)
    move = Departure(IP, "new")
    move.offered.set()
    sender = Sender(OldOwner([]), ResetGuard(6081), lambda: None, print, bgp=False)

    async def ports(*steps: Step) -> list[int]:
        pages = [await sender.respond(Request(step, [IP.packed], b""), [move]) for step in steps]
        return sorted(each.source_port for page in pages for each in page.bindings)

    async def check() -> None:
        bindings.create([binding(1), binding(2), binding(3)])
        assert await ports(Step.START, Step.NEXT_PAGE) == [1, 2, 3]
        bindings.create([binding(2, tcp_state=7), binding(4)])
        assert await ports(Step.UPDATE, Step.UPDATE) == [2, 4]
        assert await ports(Step.START, Step.NEXT_PAGE) == [1, 3, 4]  # the new owner has restarted

    run(check())


@pytest.mark.lab
def test_an_ip_is_released_once_the_new_owner_has_it_without_a_handover(host: Namespace) -> None:
    move, held = Departure(IP, "new"), []

    async def new_owner(peer: str, data: bytes) -> bytes:
        request = msgspec.msgpack.decode(data, type=Request)
        return msgspec.msgpack.encode(Response(request.nonce, request.ips if held else []))

    def changed() -> None:
        held.append(move.held)
        if not move.held:
            move.finished.set()

    run(Sender(new_owner, ResetGuard(6081), changed, print, bgp=False).run("new", [move]))
    assert held == [True, False, False]  # after each offer, and at the end


@pytest.mark.lab
def test_the_host_resets_no_connection_of_a_moving_ip(host: Namespace) -> None:
    host.run("ip", "address", "add", str(IP), "dev", "lo")

    async def check() -> None:
        async with ResetGuard(6081).protect([IP, ip_address("2001:db8::100")]):
            with pytest.raises(TimeoutError):
                socket.create_connection((str(IP), 9), 0.1)
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((str(IP), 9), 30)

    run(check())
    assert not without_empty_table(host.run("nft", "list tables"))


@pytest.mark.lab
def test_a_connection_gets_its_port_back_from_one_that_was_picked_up(host: Namespace) -> None:
    bindings.create([binding(2, egress_port=binding(1).egress_port)])
    assert not bindings.create([binding(1), binding(2)])
    assert in_kernel() == {binding(1), binding(2)}


@pytest.mark.lab
def test_a_snapshot_has_established_connections_and_a_share_for_each_ip(
    host: Namespace, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(protocol, "MAX_COPIED", 4)
    monkeypatch.setattr(protocol, "COPY_INTERVAL", 3600)
    datagrams = [binding(port, protocol=socket.IPPROTO_UDP, tcp_state=0) for port in range(10, 20)]
    unestablished = [binding(5, tcp_state=7), binding(6, tcp_state=1, status=0)]
    bindings.create(
        [*map(binding, (1, 2, 3)), binding(4, egress_ip=OTHER_IP.packed), *unestablished, *datagrams]
    )
    snapshot, both = Snapshot(), {IP.packed, OTHER_IP.packed}

    def ports(ips: set[bytes]) -> set[int]:
        return {each.source_port for each in run(snapshot.respond(b"", ips, both)).copy}

    assert ports(both) == {1, 2, 3, 4}
    bindings.create([binding(7, egress_ip=OTHER_IP.packed)])
    assert ports({OTHER_IP.packed}) == {4}  # more requests cause no more listings


def test_the_largest_copy_fits_into_a_gossip_message() -> None:
    largest = Binding(bytes(16), 65535, 17, bytes(16), 65535, bytes(16), 65535, 9, 6, 2**32 - 1)
    response = Response(bytes(16), [bytes(16)] * protocol.MAX_IPS, copy=[largest] * protocol.MAX_COPIED)
    assert len(msgspec.msgpack.encode(response)) + OVERHEAD < LARGEST


@pytest.mark.lab
def test_a_standby_restores_a_limited_copy_of_its_own_ips(
    host: Namespace, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def owner(peer: str, data: bytes) -> bytes:
        invalid = [binding(8, egress_ip=OTHER_IP.packed), binding(9, destination=NODE_IP.packed)]
        nonce, copy = msgspec.msgpack.decode(data, type=Request).nonce, [*invalid, *map(binding, (1, 2, 3))]
        return msgspec.msgpack.encode(Response(nonce, [IP.packed, OTHER_IP.packed], copy=copy))

    monkeypatch.setattr(protocol, "MAX_HELD", 6)
    standby = Standby(NODE1, owner, Copies(tmp_path / "copies"))
    standby.set_sources({"old": {IP}, "another": {OTHER_IP}})
    run(standby.fetch("old"))
    assert not in_kernel()
    run(standby.restore([IP, OTHER_IP], NODES))
    assert in_kernel() == {binding(1), binding(2)}


async def test_a_stored_copy_is_used_unless_it_is_damaged_or_old(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "copies"
    copies = Copies(path)
    copies.put(IP.packed, [binding(1)])
    await copies.save()
    assert Copies(path).take(IP.packed) == [binding(1)]
    stored = path.read_bytes()
    for damaged in (
        b"",
        stored[:-1],
        stored[:-3] + b"\xc1" * 3,
        stored.replace(b"version\x01", b"version\x02"),
    ):
        path.write_bytes(damaged)
        assert Copies(path).take(IP.packed) == []
    monkeypatch.setattr("agent.features.egress.handover.copies.MAX_AGE", 0)
    assert copies.take(IP.packed) == []


def test_the_standby_is_the_node_that_gets_the_ip_after_a_failure() -> None:
    limit = {"a": 255, "b": 255, "c": 0, "d": 255}
    claims = [Claim(str(index), str(IP + index), "pool", "") for index in range(20)]
    rings = {"pool": Ring.of(limit)}
    places = place(claims, rings, limit.__getitem__)
    standbys = choose_standbys(claims, places, rings, limit.__getitem__)
    for name, placed in places.items():
        survivors = {"pool": Ring.of(limit.keys() - {placed.node})}
        assert standbys[name] == place(claims, survivors, limit.__getitem__)[name].node


async def test_requests_need_the_key_and_the_address_of_a_node() -> None:
    async def greet(node: str, payload: bytes) -> bytes:
        return payload + node.encode()

    async with nodes() as cluster:
        cluster.start("node-1", "node-2")
        cluster.start("node-3", key=bytes(32))
        cluster.start("node-4", verify=(False, True))
        for name in ("node-1", "node-4"):
            cluster[name].serve(greet)
        await eventually(
            lambda: cluster["node-2"].alive >= {"node-1", "node-4"}, "gossip runs", timeout=20, interval=0.002
        )
        assert await cluster["node-2"].request("node-1", b"hello ") == b"hello node-2"
        assert await cluster["node-1"].request("node-2", b"") is None  # no handler, like an older agent
        assert await cluster["node-3"].request("node-1", b"") is None
        assert await cluster["node-2"].request("node-4", b"") is None  # it would accept plaintext, too
        responding = [await cluster["node-2"].responds(f"node-{number}") for number in (1, 3, 4, 5)]
        assert responding == [True, False, True, False]
        cluster["node-1"].set_peers({})
        assert await cluster["node-2"].request("node-1", b"") is None


def test_the_handover_and_the_flowtable_are_imported_only_when_enabled() -> None:
    code = "import sys, agent.main; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", code], text=True)
    assert "egress.handover" not in modules
    assert "acceleration.flowtable" not in modules

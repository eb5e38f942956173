"""A new Pod waits only for the Nodes that concern it, and is held only where traffic could pass wrongly."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from apis.controlplane.holds import AddressQuery, Hold, Ports
from client.watch import WatchFrame
from controller.core.informers.watches import Watches
from controller.core.pods import checkpoints, claims, forwarded, holds, stale
from controller.features.reachability.feature import Reachability
from runtime.loopclock import loop_time
from runtime.pace import Pace
from tests.controller.pods.replica import running
from tests.support.waiting import eventually

A, B = "10.0.1.5", "10.0.1.6"
NODE = ("10.0.2.1", "192.0.2.2")
TO_VAULT, TO_DB = Hold("n2", True, ("10.0.2.2",)), Hold("n2", True, ("10.0.2.3",))
TO_NODE_PORTS = Hold("n2", True, NODE, forwarded.DEFAULT)


@pytest.fixture(autouse=True)
def endless_wait(monkeypatch):
    monkeypatch.setattr(claims, "longest_wait", lambda _: 3600)


async def fresh(replica):
    await replica.checkpoints.stale.prune(frozenset({"n2"}))
    return (await replica.claims.fresh(AddressQuery((A, B)))).ips


async def end_client(replica):
    await replica.rule("db", "Allow", "client")
    await replica.put("client", "n1", A)
    await replica.acknowledge("n2")
    await replica.delete("client")
    await replica.acknowledge("n1")


@pytest.mark.parametrize(
    ("action", "fields", "expected"),
    [
        ("Allow", {}, ()),
        *((action, {}, (TO_VAULT, TO_NODE_PORTS)) for action in ("Drop", "Reject", "Pass")),
        ("Allow", {"l7Protocols": [{"http": {}}]}, (TO_VAULT, TO_NODE_PORTS)),
        ("Drop", {"direction": "egress"}, (replace(TO_VAULT, outgoing=False),)),
        (
            "Drop",
            {"ports": [{"port": 22}]},
            (replace(TO_VAULT, ports=(Ports("TCP", 22, 22),)), TO_NODE_PORTS),
        ),
    ],
)
async def test_a_hold_covers_what_the_late_nodes_rule_may_deny(replica, action, fields, expected):
    await replica.rule("vault", action, "job", **fields)
    await replica.rule("db", "Drop", "other")
    claim = await replica.put("job", "n1", A)
    assert await replica.holds(claim) == expected
    await replica.acknowledge("n2")
    assert await replica.holds(claim) == ()


async def test_a_node_policy_holds_traffic_to_the_nodes_addresses(replica):
    await replica.rule([{"nodeSelector": {}}], "Drop", "job")
    claim = await replica.put("job", "n1", A)
    await replica.acknowledge("n3")
    assert await replica.holds(claim) == (Hold("n2", True, NODE),)


@pytest.mark.parametrize(("run", "expected"), [("stranger", (TO_DB, TO_NODE_PORTS)), ("client", ())])
async def test_a_reused_address_is_held_where_it_would_inherit_an_allow(replica, run, expected):
    await end_client(replica)
    assert await replica.holds(await replica.put("next", "n1", A, run=run)) == expected


async def test_an_address_is_fresh_once_its_removal_is_acknowledged(replica):
    await replica.rule("db", "Allow", "client")
    await replica.put("client", "n1", A)
    await replica.delete("client")
    await replica.acknowledge("n2", "n1")  # n2 knows of the deletion, but the Pod is still in its group
    assert await fresh(replica) == (B,)
    await replica.acknowledge("n2")
    assert await fresh(replica) == (A, B)


async def test_a_dead_nodes_ended_pod_does_not_keep_other_addresses_stale(replica, monkeypatch):
    monkeypatch.setattr(checkpoints, "STUCK_AFTER", -1)
    await replica.put("stuck", "n3", "10.0.3.5", run="client")
    await replica.delete("stuck")
    await end_client(replica)
    await replica.acknowledge("n2", "n3")
    assert await fresh(replica) == (A, B)
    assert (await replica.claims.fresh(AddressQuery(("10.0.3.5",)))).ips == ()


@pytest.mark.parametrize("cause", ["a new list", "too many removals"])
async def test_without_the_history_only_a_confirmed_address_is_not_held(replica, monkeypatch, cause):
    await end_client(replica)
    if cause == "a new list":
        await replica.relist()
    else:
        monkeypatch.setattr(stale, "MAX_ADDRESSES", 0)
    assert await fresh(replica) == ()
    claim = await replica.put("stranger", "n1", B)
    assert await replica.holds(claim) == (TO_DB, TO_NODE_PORTS)
    assert await replica.holds(replace(claim, fresh=True)) == ()


async def test_a_pod_whose_announcement_failed_is_held_from_healthy_nodes_too(replica):
    await replica.rule("vault", "Drop", "job")
    claim = replace(await replica.put("job", "n1"), ips=(A,), version=0)
    await replica.acknowledge("n2")
    assert [each.holds for each in await replica.decisions(claim)] == [(TO_VAULT, TO_NODE_PORTS)]


async def test_with_many_late_nodes_holds_cover_pod_cidrs(replica, monkeypatch):
    monkeypatch.setattr(holds, "MAX_PRECISE_NODES", 0)
    await replica.rule("vault", "Drop", "job")
    claim = await replica.put("job", "n1", A)
    assert (await replica.holds(claim))[0].networks == ("10.0.2.0/24",)
    await replica.put("pooled", "n2", reported="172.16.0.9", run="vault")
    assert (await replica.holds(claim))[0].networks == ("10.0.2.0/24", "172.16.0.9")
    monkeypatch.setattr(holds, "MAX_NETWORKS", 1)
    with pytest.raises(holds.Refused, match="Run antctl status"):
        await replica.holds(claim)


@pytest.mark.parametrize(
    ("precise_nodes", "node_ports", "local"),
    [(16, (20080, 20500), (40000, 41000)), (0, (19968, 20511), (39936, 41023))],
)
async def test_hold_covers_custom_ranges_of_node_ports_and_node_port_local(
    replica, monkeypatch, precise_nodes, node_ports, local
):
    monkeypatch.setattr(holds, "MAX_PRECISE_NODES", precise_nodes)
    feature = Reachability(SimpleNamespace(forwarded_ports=replica.planner.forwarded))
    feature.add_watches(Watches())
    ports = [{"nodePort": port} for port in (20500, 20080, 31000)] + [{"nodePort": 31000, "protocol": "SCTP"}]
    service = msgspec.json.encode({"metadata": {"name": "s", "namespace": "x"}, "spec": {"ports": ports}})
    await replica.rule("vault", "Drop", "job")
    claim = await replica.put("job", "n1", A)

    async def held_ports(claim):
        return set((await replica.holds(claim))[-1].ports)

    default = await held_ports(claim)
    custom = replace(claim, node_port_local=(40000, 41000))
    assert await held_ports(custom) == default | {Ports("TCP", *local), Ports("UDP", *local)}
    await feature.inventory.services.input.events([WatchFrame("ADDED", service)])
    assert await held_ports(claim) == default | {Ports("TCP", *node_ports), Ports("SCTP", 31000, 31000)}
    await feature.inventory.services.input.events([WatchFrame("DELETED", service)])
    assert await held_ports(claim) == default


async def test_a_peer_waits_for_the_acknowledgement_and_other_pods_do_not(replica):
    await replica.rule("db", "Allow", "client")
    peer = await replica.decisions(await replica.put("client", "n1", A))
    other = await replica.decisions(await replica.put("other", "n1", B))
    assert (peer, [each.holds for each in other]) == ([], [()])
    await replica.acknowledge("n2")
    assert [each.holds for each in peer] == [()]


async def test_only_the_first_pod_waits_for_a_dead_agent_and_holds_end_on_its_return(replica, monkeypatch):
    await replica.rule("vault", "Drop", "job")
    with monkeypatch.context() as patch:
        patch.setattr(claims, "longest_wait", lambda _: 0.01)
        first = await replica.decisions(await replica.put("job", "n1", A))
        await eventually(lambda: first, "the wait ends")
    second = await replica.decisions(await replica.put("second", "n1", B, run="job"))
    await replica.acknowledge("n2")
    for decisions in (first, second):
        assert [each.holds for each in decisions] == [(TO_VAULT, TO_NODE_PORTS), ()]


@pytest.mark.parametrize("cause", ["an older agent", "an older replica", "the setting"])
async def test_no_pod_waits_or_is_held(cause):
    async with running(enabled=cause != "the setting") as replica:
        await replica.put("vault", "n2", reported="10.0.2.2")
        await replica.rule("vault", "Drop", "job")
        await replica.acknowledge("n2")
        if cause == "an older agent":
            replica.progress.acknowledged.put("n2", None)
        if cause == "an older replica":
            replica.exchange.older_peers.add("peer")
        (decision,) = await replica.decisions(await replica.put("job", "n1", A))
        assert (decision.holds, decision.refusal) == ((), "")


async def test_a_node_is_overdue_only_after_the_time_that_a_healthy_agent_needs(replica, monkeypatch):
    def overdue():
        return [node for node in ("n1", "n2", "no-agent") if replica.checkpoints.is_overdue(node)]

    now = loop_time()
    monkeypatch.setattr(checkpoints, "loop_time", lambda: now)
    await replica.acknowledge("n1", "n2")
    await replica.put("job", "n1", A)
    assert overdue() == []
    now += 3
    await replica.acknowledge("n1")
    await replica.put("later", "n1", B)
    assert overdue() == ["n2"]


async def test_a_node_cannot_claim_for_another_nodes_pod(replica):
    (decision,) = await replica.decisions(await replica.put("job", "n3", "10.0.3.5"))
    assert "does not know such a Pod on Node n1" in decision.refusal


@pytest.mark.parametrize("home", ["default", "late"])
async def test_a_checkpoint_is_urgent_only_where_a_new_pod_waits_for_it(replica, monkeypatch, home):
    await replica.rule("vault", "Drop", "job")
    last = {}
    monkeypatch.setattr(replica.stores, "checkpoint", last.__setitem__)
    claim = await replica.put("job", "n1", A, home=home)
    await replica.event("namespaces", home)
    assert last.keys() == {"n1", "n2"}
    assert all(b'"urgent"' in each and b'{"version":%d' % claim.version in each for each in last.values())
    assert b'"urgent"' not in replica.checkpoints.of("n2")


async def test_a_burst_of_claims_is_decided_in_a_few_iterations_of_the_event_loop(replica, monkeypatch):
    """On a busy controller, each iteration takes tens of milliseconds."""
    monkeypatch.setattr(Pace, "due", lambda _: False)
    replica.settles = False
    pods = [
        await replica.put(f"pod-{each}", "n1", f"10.1.{each // 200}.{each % 200}") for each in range(1000)
    ]
    await replica.settle()
    decisions = []
    for claim in pods:
        replica.claims.open("n1", claim, decisions.append)
    for _ in range(10):
        await asyncio.sleep(0)
    assert len(decisions) == len(pods)

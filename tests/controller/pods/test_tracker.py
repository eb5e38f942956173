"""Which addresses a Pod has in its groups, and when it leaves them."""

from __future__ import annotations

import random

import pytest

from apis.announcements import current_addresses
from apis.kubernetes.core import ANNOUNCED, PodCondition, PodIP, PodStatus
from controller.core.pods import tracker
from controller.core.pods.holds import Refused

A, B, C = "10.0.1.5", "10.0.1.6", "10.0.1.7"


@pytest.mark.parametrize(
    ("announced", "replaces", "reported", "expected"),
    [
        pytest.param(A, "", "", [A], id="before kubelet's report"),
        pytest.param(B, A, A, [B], id="a new sandbox"),
        pytest.param("", A, A, [], id="withdrawn"),
        pytest.param(B, A, C, [C], id="outdated after a rollback"),
        pytest.param(None, "", A, [A], id="an older agent"),
    ],
)
async def test_the_newer_of_announcement_and_report_counts(replica, announced, replaces, reported, expected):
    await replica.rule("vault", "Drop", "job")
    await replica.put("job", "n1", announced, replaces=replaces, reported=reported)
    assert replica.peers() == expected


@pytest.mark.parametrize("ips", ["1", '["x"]', f'["{B}","{C}"]', '["10.0.0.0/8"]', "["])
def test_an_invalid_announcement_is_ignored(ips):
    condition = PodCondition(ANNOUNCED, f'{{"replaces":["{A}"],"ips":{ips}}}')
    assert current_addresses(PodStatus("", (PodIP(A),), (condition,))) == (A,)


@pytest.mark.parametrize("reported", ["", A])
@pytest.mark.parametrize("forged_first", [False, True])
async def test_another_node_cannot_take_or_block_an_address(replica, forged_first, reported):
    await replica.rule("vault", "Drop", "job")
    await replica.rule("db", "Allow", "forged")
    if forged_first:
        await replica.put("forged", "n3", A, reported=reported)
    claim = await replica.put("job", "n1", A)
    await replica.put("forged", "n3", A, reported=reported)
    await replica.acknowledge("n2")
    assert replica.peers() == [A]
    assert replica.graph.pod("default", "forged").address is None
    await replica.holds(claim)  # is not refused


async def test_outside_pod_cidrs_an_address_moves_only_when_its_pod_has_ended(replica):
    await replica.rule("db", "Allow", "client")
    await replica.put("client", "n3", "172.16.0.9", reported="172.16.0.9")
    with pytest.raises(Refused, match=r"another Pod on Node n3 still has the address 172\.16\.0\.9"):
        await replica.holds(await replica.put("stranger", "n1", "172.16.0.9"))
    await replica.delete("client")
    assert replica.peers() == ["172.16.0.9"]
    await replica.put("stranger", "n1", "172.16.0.9")
    assert replica.peers() == []


@pytest.mark.parametrize("how", ["deleted", "failed", "replaced", "with its Namespace"])
async def test_an_ended_pod_stays_a_peer_until_its_agent_has_disconnected_it(replica, how):
    team = {
        "namespaceSelector": {"matchLabels": {"team": "a"}},
        "podSelector": {"matchLabels": {"run": "job"}},
    }
    await replica.rule("vault", "Drop", [team])
    await replica.put("job", "n1", A, reported=A)
    await (
        replica.put("job", "n1", A, reported=A, phase="Failed") if how == "failed" else replica.delete("job")
    )
    if how == "replaced":
        await replica.put("job", "n3", "10.0.3.5", run="other")
    if how == "with its Namespace":
        await replica.event("namespaces", "default", "DELETED")
    assert b"uid-job" in replica.checkpoints.of("n1")
    assert b"uid-job" not in replica.checkpoints.of("n2")
    await replica.acknowledge("n2", "n3")
    await replica.acknowledge("n1", running=(A,))
    assert replica.peers() == [A]
    await replica.acknowledge("n1")
    assert replica.peers() == []
    assert (replica.graph.pod("default", "job") is not None) == (how in ("failed", "replaced"))
    assert replica.graph.has_namespace("default") == (how != "with its Namespace")


async def test_an_ended_pod_leaves_if_its_agent_is_rolled_back(replica):
    await replica.rule("vault", "Drop", "job")
    await replica.put("job", "n1", A)
    await replica.delete("job")
    replica.progress.acknowledged.put("n1", None)
    await replica.settle()
    assert replica.peers() == []


@pytest.mark.parametrize("end", ["its agent confirms through another replica", "the time is up"])
async def test_a_deleted_nodes_ended_pod_stays_a_peer_for_a_while(replica, end, monkeypatch):
    await replica.rule("vault", "Drop", "job")
    await replica.put("job", "n1", A)
    await replica.event("nodes", "n1", "DELETED")
    await replica.tidy()
    await replica.delete("job")
    await replica.tidy()
    assert replica.peers() == [A]
    if end == "the time is up":
        monkeypatch.setattr(tracker, "DELETED_NODE_GRACE", -1)
    else:
        await replica.acknowledge("n1")
    await replica.tidy()
    assert replica.peers() == []
    await replica.tidy()
    assert "n1" not in replica.progress.acknowledged.values


async def test_the_position_waits_for_a_new_pods_namespace(replica):
    claim = await replica.put("job", "n1", A, home="new")
    assert replica.checkpoints.current.position.version < claim.version
    await replica.event("namespaces", "new")
    assert replica.checkpoints.current.position.version == claim.version


async def test_only_a_relabelled_pod_gets_its_marker_again(replica):
    replica.marked.clear()
    await replica.put("db", "n2", reported="10.0.2.3")
    await replica.put("web", "n2", reported="10.0.2.4", run="green")
    assert replica.marked == [("n2", "default", "web", "uid-web")]


@pytest.mark.parametrize("seed", range(10))
async def test_an_announced_address_has_one_owner_and_nothing_outlives_the_pods(replica, seed, caplog):
    rng, nodes = random.Random(seed), {}
    await replica.rule("vault", "Drop", "job")
    for _ in range(200):
        name, replica.settles = rng.choice("abcd"), rng.random() < 0.4
        if (step := rng.random()) < 0.6:
            node = nodes.setdefault(name, rng.choice(["n1", "n3"]))
            address = rng.choice([A, "10.0.3.5", "172.16.0.9", f"{B} fd00::6", f"{A} fd00::6", ""])
            await replica.put(name, node, address, run=rng.choice(["job", "job", "other"]))
        elif step < 0.9:
            nodes.pop(name, None)
            await replica.delete(name)
        else:
            await replica.acknowledge(rng.choice(["n1", "n3"]))
            assert len(set(replica.peers())) == len(replica.peers())
    replica.settles = True
    for name in "abcd":
        await replica.delete(name)
    await replica.acknowledge("n1", "n3")
    pods = replica.checkpoints.pods
    assert (replica.peers(), pods.lingering, pods.addresses.unreported) == ([], {}, set())
    assert {name for _, name in pods.addresses.owners.values()} == {"vault", "db", "web"}
    assert "failed" not in caplog.text

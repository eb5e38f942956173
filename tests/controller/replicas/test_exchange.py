"""What agents tell one replica is known to all, in whatever order the replicas hear of it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apiserver.listener import Listener
from apiserver.server import ApiServer
from client.endpoint import Endpoint
from client.rest import RestClient
from controller.core.replicas import replication as exchange_module
from controller.core.replicas.peers import Peers
from controller.core.replicas.replication import PATH, ReplicatedEntry, ReportReplicator
from controller.core.status.realization import REALIZED, Realization
from controller.features.statistics.counters import Statistics
from tests.support.waiting import eventually

NODES = ("n1", "n2", "n3")
POLICY = "p"


class Replica:
    """``policies`` are those that it has computed."""

    def __init__(self, *policies: str) -> None:
        self.policies = set(policies)
        self.exchange = ReportReplicator()
        self.realization = Realization(self.exchange, lambda policy, node: policy in self.policies)
        self.statistics = Statistics(exchange=self.exchange)
        self.exchange.topics = {REALIZED: self.realization, **self.statistics.topics}
        for policy in policies:
            self.statistics.cluster.exists("", policy, policy)

    def words(self) -> list[ReplicatedEntry]:
        """All, as they arrive elsewhere."""
        found = [
            ReplicatedEntry(name, key, *word)
            for name, topic in self.exchange.topics.items()
            for key in topic.keys()  # noqa: SIM118 - it is no dict
            if (word := topic.word(key)) is not None
        ]
        return msgspec.json.decode(msgspec.json.encode(found), type=list[ReplicatedEntry])

    def report(self, node: str, generation: int) -> None:
        self.realization.report(POLICY, [{"nodeName": node, "generation": generation}])

    def count(self, packets: int) -> None:
        traffic = {"packets": packets, "bytes": 100 * packets}
        rules = [{"name": "r", "trafficStats": traffic}]
        self.statistics.cluster.add([{"networkPolicy": {"uid": POLICY}, "ruleTrafficStats": rules}])

    def answer(self) -> Any:
        reports = self.realization.of(POLICY)
        return {node: reports[node].generation for node in reports}, self.statistics.cluster.get("", POLICY)


step = st.one_of(
    st.tuples(st.just("report"), st.integers(0, 2), st.sampled_from(NODES), st.integers(1, 3)),
    st.tuples(st.just("count"), st.integers(0, 2), st.integers(1, 9)),
    st.tuples(st.just("hear"), st.integers(0, 2), st.integers(0, 2), st.randoms(use_true_random=False)),
)


@settings(deadline=None)
@given(st.lists(step, max_size=30))
def test_all_come_to_the_same_and_nothing_counts_twice(steps: list[Any]) -> None:
    """Whatever was heard before, twice, late or in another order. An agent's last word counts if its next
    replica had heard the one before, which is so where it is told to all in between."""
    replicas = [Replica(POLICY) for _ in range(3)]
    said: dict[str, int] = {}
    packets = 0

    def hear(who: Replica, whom: Replica) -> None:
        who.exchange.learn(whom.words())

    for kind, number, *rest in steps:
        one = replicas[number]
        if kind == "report":
            node, generation = rest
            for other in replicas:
                hear(one, other)
            one.report(node, generation)
            said[node] = generation
        elif kind == "count":
            one.count(rest[0])
            packets += rest[0]
        else:
            words = replicas[rest[0]].words()
            rest[1].shuffle(words)
            one.exchange.learn(words[: len(words) // 2])
    for _ in range(2):
        for one in replicas:
            for other in replicas:
                hear(one, other)
    answers = [one.answer() for one in replicas]
    assert answers[0] == answers[1] == answers[2]
    realized, policy = answers[0]
    assert realized == said
    assert policy["trafficStats"].get("packets", 0) == packets


def test_a_word_waits_for_the_policy_that_it_is_about() -> None:
    ahead, behind = Replica(POLICY), Replica()
    ahead.report("n1", 1)
    behind.exchange.learn(ahead.words())
    assert behind.answer()[0] == {}
    behind.policies.add(POLICY)
    behind.exchange.try_again()
    assert behind.answer()[0] == {"n1": 1}


def test_policies_may_come_and_go_while_a_newcomer_is_told_everything() -> None:
    replica = Replica("a", "b", "c")
    for policy in "abc":
        replica.realization.report(policy, [{"nodeName": "n1", "generation": 1}])
    telling = [iter(topic.keys()) for topic in (replica.realization, replica.statistics.cluster)]
    assert [next(keys)[0] for keys in telling] == ["a", "a"]
    replica.policies.add("d")
    replica.statistics.cluster.exists("", "d", "d")
    for policy, node in (("d", "n1"), ("a", "n2")):
        replica.realization.report(policy, [{"nodeName": node, "generation": 1}])
    assert [[policy for policy, _ in keys] for keys in telling] == [["b", "c"], ["b", "c"]]


def test_a_word_about_nothing_is_forgotten(monkeypatch: Any) -> None:
    ahead, behind = Replica(POLICY), Replica()
    ahead.report("n1", 1)
    monkeypatch.setattr(exchange_module, "EARLY", -1.0)
    behind.exchange.learn(ahead.words())
    behind.exchange.try_again()
    behind.policies.add(POLICY)
    behind.exchange.try_again()
    assert behind.answer()[0] == {}


@pytest.mark.parametrize(
    ("topic", "key", "stamp", "value"),
    [
        (REALIZED, (POLICY, "n1"), 1, ["new", {}, None]),
        (REALIZED, (POLICY, "n1"), 1, 7),
        (REALIZED, (POLICY, "n1"), 1 << 80, [1, False, ""]),
        ("counted/cluster", (POLICY, ""), 1, {}),
        ("counted/cluster", (POLICY, "r"), 1, [{"packets": "many"}, None]),
        ("latency", ("n1", ""), 1, "far"),
    ],
)
def test_a_word_that_nobody_understands_costs_no_other(
    topic: str, key: tuple[str, str], stamp: int, value: Any, caplog: pytest.LogCaptureFixture
) -> None:
    ahead, behind = Replica(POLICY), Replica(POLICY)
    before = behind.answer()
    behind.exchange.learn([ReplicatedEntry(topic, key, stamp, value)])
    assert behind.answer() == before
    assert f"Ignoring the invalid entry {topic} " in caplog.text
    ahead.report("n2", 1)
    behind.exchange.learn(ahead.words())
    assert behind.answer()[0] == {"n2": 1}
    assert behind.exchange.stamp() < 1 << 62


@asynccontextmanager
async def served(replica: Replica) -> AsyncIterator[Endpoint]:
    server = ApiServer(title="t", version={})
    server.path(PATH, replica.exchange.serve, long_running=True)
    listener = Listener(server)
    host, port = await listener.listen("127.0.0.1", 0)
    try:
        yield Endpoint(f"http://{host}:{port}")
    finally:
        await replica.exchange.close()
        await listener.close()


async def test_one_follows_the_other_and_nobody_himself() -> None:
    one, other = Replica(POLICY), Replica(POLICY)
    one.report("n1", 1)
    async with served(one) as endpoint, RestClient(endpoint) as client:
        assert await Peers(client, "kube-system", one.exchange)._listen(endpoint) is False
        following = asyncio.create_task(Peers(client, "kube-system", other.exchange)._listen(endpoint))
        await eventually(lambda: other.answer()[0] == {"n1": 1}, "what was known before is told")
        one.report("n2", 1)
        one.count(5)
        await eventually(lambda: other.answer() == one.answer(), "so is what comes later")
        await one.exchange.close()
        assert await following is True, "the stream ends in order"


async def test_the_journal_keeps_only_unread_entries() -> None:
    one, other = Replica(POLICY), Replica(POLICY)
    async with served(one) as endpoint, RestClient(endpoint) as client:
        following = asyncio.create_task(Peers(client, "kube-system", other.exchange)._listen(endpoint))
        for generation in (1, 2, 3):
            one.report("node", generation)
            await eventually(lambda: other.answer() == one.answer(), "the peer has the report")
        assert not one.exchange._journal
        following.cancel()
        await asyncio.gather(following, return_exceptions=True)


async def test_who_falls_behind_begins_anew(monkeypatch: Any) -> None:
    """More news at once than are remembered."""
    monkeypatch.setattr(exchange_module, "JOURNAL", 10)
    one, other = Replica(POLICY), Replica(POLICY)
    async with served(one) as endpoint, RestClient(endpoint) as client:
        peers = Peers(client, "kube-system", other.exchange)
        following = asyncio.create_task(peers._listen(endpoint))
        one.report("first", 1)
        await eventually(lambda: other.answer()[0] == {"first": 1}, "it follows")
        for number in range(50):
            one.report(f"n{number}", 1)
        assert await following is True
        following = asyncio.create_task(peers._listen(endpoint))
        await eventually(lambda: other.answer() == one.answer(), "nothing is missing")
        following.cancel()
        await asyncio.gather(following, return_exceptions=True)


async def test_who_had_no_room_for_early_words_has_them_told_again(monkeypatch: Any) -> None:
    monkeypatch.setattr(exchange_module, "MOST_EARLY", 3)
    ahead, behind = Replica(POLICY), Replica()
    for number in range(10):
        ahead.report(f"n{number}", 1)
    async with served(ahead) as endpoint, RestClient(endpoint) as client:
        peers = Peers(client, "kube-system", behind.exchange)
        async with asyncio.timeout(60):
            assert await peers._listen(endpoint) is True
        behind.policies.add(POLICY)
        following = asyncio.create_task(peers._listen(endpoint))
        await eventually(lambda: behind.answer()[0] == ahead.answer()[0], "nothing is missing")
        following.cancel()
        await asyncio.gather(following, return_exceptions=True)

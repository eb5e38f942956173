"""Whatever has happened in whichever order: once it is quiet, statuses and counts are what they should be.

More histories: ``STATUS_HISTORIES=20000 pytest tests/controller/status/test_any_history.py``.
"""

from __future__ import annotations

import asyncio
import os
from collections import deque
from collections.abc import Mapping
from random import Random

import looptime
import pytest

from apis.antrea.policies import PolicyStatus
from client.errors import ApiError, ConnectionFailed
from runtime import backoff
from tests.controller.status.cluster import NODES, Api, Replica, calm_down
from tests.controller.status.counting import POLICY, Counter

SEEDS = range(int(os.environ.get("STATUS_HISTORIES", "300")))
NAMES = ("policy-a", "policy-b")


def _steps(random: Random, weights: Mapping[str, float], most: int) -> list[str]:
    """Each history has a mixture of its own: some steps heal what others have done."""
    mixture = [weight * random.choice((0.05, 1, 1, 4)) for weight in weights.values()]
    return random.choices(list(weights), mixture, k=random.randint(5, most))


def _meddle(random: Random, api: Api) -> None:
    name = random.choice(NAMES)
    stored = api.objects.get(name)
    if stored is None:
        api.create(name)
        return
    match random.choice(("delete", "again", "spec", "staging", "status", "label")):
        case "delete":
            api.delete(name)
        case "again":
            api.delete(name)
            api.create(name)
        case "spec":
            api.edit(name, generation=stored.generation + 1)
        case "staging":
            api.edit(name, staged=not stored.staged)
        case "status":
            api.edit(name, status=random.choice((None, PolicyStatus("Pending"))))
        case "label":
            api.edit(name)


async def _writing(random: Random) -> None:
    api = Api()
    replicas = [Replica(api) for _ in range(random.randint(1, 2))]
    replicas[0].lead()
    said: list[dict[tuple[str, str], tuple[int, str]]] = [{} for _ in replicas]
    uids: set[str] = set()
    weights = {"meddle": 3, "take": 5, "publish": 4, "report": 3, "handle": 3, "answer": 2, "fail": 1}
    weights |= {"lead": 1, "wait": 6}
    for step in _steps(random, weights, 100):
        index = random.randrange(len(replicas))
        replica = replicas[index]
        if step == "meddle":
            _meddle(random, api)
            uids.update(each.uid for each in api.objects.values())
        elif step == "take":
            replica.take(random.choice((1, 2, None)), listed=random.random() < 0.2)
            random.shuffle(replica.unpublished)
        elif step == "publish":
            replica.publish(random.choice((1, None)))
        elif step == "report" and replica.records:
            uid, node = random.choice(list(replica.records)), random.choice(sorted(NODES))
            failure = random.choice(("", "", "no room"))
            replica.report(uid, node, failure)
            said[index][uid, node] = replica.records[uid].generation, failure
        elif step == "handle" and api.requests:
            api.handle(random.choice(api.requests))
        elif step == "answer" and api.requests:
            api.answer(random.choice(api.requests))
        elif step == "fail" and api.requests:
            request = random.choice(api.requests)
            code = random.choice((0, 0, 403, 404, 429, 500))
            if code:
                api.answer(request, ApiError(code if request.outcome is None else 504, "", "not now"))
            elif not request.answer.done():  # it may arrive all the same
                request.answer.set_exception(ConnectionFailed("no answer in time"))
        elif step == "lead":
            for each in replicas:
                if each.leads:
                    await each.resign()
            replica.lead()
        elif step == "wait":
            await asyncio.sleep(random.choice((0, 0.01, 0.2, 2)))
    await calm_down(api, *replicas)
    (index,) = [index for index, each in enumerate(replicas) if each.leads]
    await replicas[index].resign()

    assert not api.misplaced
    for stored in api.objects.values():
        words = [said[index].get((stored.uid, node)) for node in NODES]
        current, failed = words.count((stored.signed, "")), words.count((stored.signed, "no room"))
        phase = "Realized" if current == 2 else "Failed" if current + failed == 2 else "Realizing"
        kinds = ["Realizable", *["RealizationFailure"] * bool(failed), *["Staged"] * stored.staged]
        status = stored.status
        assert status is not None
        assert status == PolicyStatus(phase, stored.generation, current, 2, status.conditions)
        assert [each.type for each in status.conditions or ()] == kinds
    gone = {*NAMES, *uids} - api.objects.keys() - {each.uid for each in api.objects.values()}
    assert not [word for word in gone for replica in replicas if replica.remembers(word)]


def test_statuses_come_right_and_nothing_stays_behind(monkeypatch: pytest.MonkeyPatch) -> None:
    for seed in SEEDS:
        monkeypatch.setattr(backoff, "random", Random(seed))
        try:
            with asyncio.Runner(loop_factory=lambda: looptime.new_event_loop(noop_cycles=0)) as runner:
                runner.run(_writing(Random(seed)))
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


class _Agent:
    """It follows one replica, and reports there what it has not said yet (agent.core.policies.report)."""

    def __init__(self, node: str, replica: Counter) -> None:
        self.node = node
        self.failure = ""
        self.connect(replica)

    def connect(self, replica: Counter) -> None:
        self.replica = replica
        self._position = len(replica.history) - 1
        self._sent: tuple[int, str] | None = None
        self._generation = 0
        self.hear()

    def hear(self) -> None:
        if self._position < len(self.replica.history):
            generation, span = self.replica.history[self._position]
            self._position += 1
            self._generation = generation if self.node in span else 0
            if not self._generation:
                self._sent = None

    def report(self) -> None:
        if self._generation and self._sent != (self._generation, self.failure):
            self._sent = self._generation, self.failure
            self.replica.report(self.node, *self._sent)


def _counting(random: Random) -> None:
    nodes = ("n1", "n2", "n3")
    states = [(1, frozenset(nodes))]
    replicas = [Counter(*states[0]) for _ in range(random.randint(1, 3))]
    ahead: dict[Counter, deque[tuple[int, frozenset[str]]]] = {each: deque() for each in replicas}
    links = [one.follow(other) for one in replicas for other in replicas if one is not other]
    agents = [_Agent(node, random.choice(replicas)) for node in nodes]

    def batch(replica: Counter) -> None:
        """It hides what lies between its ends."""
        size = random.choice((1, 1, random.randint(1, len(ahead[replica]))))
        replica.compute(*[ahead[replica].popleft() for _ in range(size)][-1])

    weights = {"span": 3, "spec": 0.2, "compute": 2, "hear": 8, "report": 6, "trouble": 0.2, "move": 0.2}
    weights |= {"send": 5, "receive": 5, "flush": 5, "again": 0.2, "restart": 0.1}
    for step in _steps(random, weights, 150):
        replica, agent = random.choice(replicas), random.choice(agents)
        generation, span = states[-1]
        if step in ("span", "spec"):
            edited = random.choice((-generation, abs(generation) + 1))
            states.append((generation, span ^ {agent.node}) if step == "span" else (edited, span))
            for each in ahead.values():
                each.append(states[-1])
        elif step == "compute" and ahead[replica]:
            batch(replica)
        elif step == "hear":
            agent.hear()
        elif step == "report":
            agent.report()
        elif step == "trouble":
            agent.failure = "" if agent.failure else "no room"
        elif step == "move":
            agent.connect(replica)
        elif step in ("send", "receive", "flush", "again") and links:
            getattr(random.choice(links), step)()
        elif step == "restart":
            replicas.remove(replica)
            new = Counter(*states[-1])
            ahead[new] = deque()
            links = [each for each in links if replica not in (each.source, each.follower)]
            links += [link for each in replicas for link in (new.follow(each), each.follow(new))]
            replicas.append(new)
            for each in agents:
                if each.replica is replica:
                    each.connect(random.choice(replicas))
    for replica in replicas:  # one after the other, so that the last ones lag
        while ahead[replica]:
            batch(replica)
        for agent in agents:
            for _ in agent.replica.history:
                agent.hear()
            agent.report()
        for link in links:
            link.flush()
    for _ in range(10):
        for link in links:
            link.flush()
    assert not any(link.busy for link in links)

    generation, span = states[-1]
    failed = sum(bool(each.failure) for each in agents if each.node in span)
    for replica in replicas:
        assert replica.counts() == (len(span), len(span) - failed, failed)
        replica.delete()
        assert POLICY not in repr(vars(replica.realization))


def test_all_replicas_count_the_nodes_that_have_a_policy_in_force() -> None:
    for seed in SEEDS:
        try:
            _counting(Random(seed))
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise

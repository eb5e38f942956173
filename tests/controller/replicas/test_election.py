"""The election by itself: what one candidate does, and many of them in any order of events."""

from __future__ import annotations

import heapq
import random
from collections.abc import Callable
from dataclasses import dataclass

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from client.leaderelection.election import LONGEST, RENEWALS, SECONDS, SPREAD, Claim, Election

OTHER = "other-pod_1"


def elected(began: float = 0.0, now: float = 0.01) -> Election:
    one = Election("pod_1", spread=0.1)
    one.heard(0, "", 0, 0, began)
    claim = one.claim(began)
    assert claim is not None
    one.won(claim, 1, began, now)
    return one


# --- one candidate ---


def test_whoever_finds_no_lease_makes_one_and_renews_it() -> None:
    one = elected()
    assert one.leads
    assert 0 < one.left(1) < SECONDS - 1
    assert one.claim(SECONDS / RENEWALS - 0.1) is None
    assert one.claim(SECONDS / RENEWALS) == Claim("pod_1", SECONDS, 1, 1)


def test_a_lease_that_claims_to_have_changed_hands_too_often_can_be_taken_over() -> None:
    """The API refuses numbers of more than 31 bits."""
    one = Election("pod_1")
    one.heard(5, "", 1, (1 << 31) - 1, 0.0)
    assert one.claim(0.0) == Claim("pod_1", SECONDS, (1 << 31) - 1, 5)


def test_nothing_is_claimed_before_anything_is_known() -> None:
    one = Election("pod_1")
    assert one.claim(1000) is None


@pytest.mark.parametrize(
    ("holder", "wait"),
    [(OTHER, SECONDS + 0.1), ("", 0), ("pod_0", 0)],
    ids=["another replica", "nobody: it was released", "the process before in the same Pod"],
)
def test_how_long_a_lease_is_left_to_whom(holder: str, wait: float) -> None:
    one = Election("pod_1", spread=0.1)
    one.heard(7, holder, SECONDS, 3, 100)
    assert one.wait(100) == pytest.approx(wait)
    assert one.claim(100 + wait) == Claim("pod_1", SECONDS, 4, 7)


def test_a_pods_name_says_nothing_later_on() -> None:
    """Where two processes have the same, they would go on taking the Lease from one another."""
    one = elected()
    one.heard(2, "pod_2", SECONDS, 2, 1)
    assert not one.leads
    assert one.claim(1 + SECONDS) is None


def test_each_renewal_counts_anew_and_old_news_do_not_count() -> None:
    one = Election("pod_1", spread=0.1)
    one.heard(5, OTHER, SECONDS, 1, 0)
    one.heard(6, OTHER, SECONDS, 1, 1)
    one.heard(5, OTHER, SECONDS, 1, 2)
    assert one.wait(2) == pytest.approx(SECONDS - 1 + 0.1)


def test_whoever_cannot_renew_stops_and_goes_on_if_nobody_else_has_led() -> None:
    one = elected()
    assert one.left(SECONDS) == 0
    assert one.leads
    claim = one.claim(100)
    assert claim is not None
    one.won(claim, 2, 100, 100.01)
    assert one.left(100.01) > 1
    one.heard(3, OTHER, SECONDS, 2, 200)
    assert not one.leads


def test_a_lease_that_is_deleted_is_made_again_by_its_holder_first() -> None:
    one, two = elected(), Election("pod-2_2", spread=0.1)
    two.heard(1, "pod_1", SECONDS, 1, 1)
    for each in (one, two):
        each.heard(0, "", 0, 0, 1)
    assert one.claim(1) == Claim("pod_1", SECONDS, 1, 0)
    assert two.wait(1) > SECONDS


def test_with_a_slow_api_leases_are_longer_for_as_long_as_it_is_slow() -> None:
    one = Election("pod_1", spread=0.1)
    one.heard(0, "", 0, 0, 0)
    assert one.patience == SECONDS / 2
    one.failed(0, 2, in_time=False)
    assert one.patience == 2 * 2 * RENEWALS / 2
    claim = one.claim(3)
    assert claim is not None
    one.won(claim, 1, 3, 6)  # it took three seconds
    assert one.left(6) > SECONDS
    now = 6.0
    for version in range(2, 40):
        now += 1
        claim = one.claim(now + 10)
        assert claim is not None
        one.won(claim, version, now, now + 0.01)
    assert claim.seconds == SECONDS


def test_a_shorter_lease_counts_from_the_moment_that_it_is_asked_for() -> None:
    """Its answer may get lost, and the others know of the shorter one."""
    one = Election("pod_1", spread=0.1)
    one.heard(0, "", 0, 0, 0)
    one.failed(0, 4, in_time=False)
    claim = one.claim(5)
    assert claim is not None
    assert claim.seconds == 2 * 4 * RENEWALS
    one.won(claim, 1, 5, 5.01)
    now = 5.01
    for version in range(2, 9):
        now += one.wait(now)
        claim = one.claim(now)
        assert claim is not None
        assert one.left(now) < claim.seconds
        one.won(claim, version, now, now + 0.01)
    assert claim.seconds == SECONDS


def test_an_answer_that_comes_after_newer_news_does_not_count() -> None:
    one = elected()
    claim = one.claim(SECONDS / RENEWALS)
    assert claim is not None
    one.heard(3, OTHER, SECONDS, 2, 9)
    one.won(claim, 2, SECONDS / RENEWALS, 9)
    assert not one.leads
    assert one.holder == OTHER


def test_a_released_lease_is_free_at_once() -> None:
    one, two = elected(), Election("pod-2_2")
    two.heard(1, "pod_1", SECONDS, 1, 1)
    claim = one.release()
    assert claim == Claim("", 1, 1, 1)
    assert not one.leads
    assert one.release() is None
    two.heard(2, claim.holder, claim.seconds, claim.transitions, 1.1)
    assert two.claim(1.1) == Claim("pod-2_2", SECONDS, 2, 2)


# --- many ---


@dataclass
class Written:
    version: int = 0
    holder: str = ""
    seconds: int = 0
    transitions: int = 0


class World:
    """A Kubernetes API with one Lease, and candidates whose clocks, requests and watches are what chance
    makes of them. Time is simulated."""

    def __init__(self, chance: random.Random, slowness: float, loss: float, pauses: float) -> None:
        self.now = 0.0
        self.lease = Written()
        self.chance = chance
        self.slowness, self.loss, self.pauses = slowness, loss, pauses
        self._events: list[tuple[float, int, Callable[[], None]]] = []
        self._count = 0
        self.candidates: list[Candidate] = []

    def later(self, seconds: float, call: Callable[[], None]) -> None:
        self._count += 1
        heapq.heappush(self._events, (self.now + seconds, self._count, call))

    def latency(self) -> float:
        return self.chance.expovariate(1 / self.slowness)

    def run(self, seconds: float) -> None:
        end = self.now + seconds
        while self._events and self._events[0][0] <= end:
            self.now, _, call = heapq.heappop(self._events)
            call()
            writers = [each.election.name for each in self.candidates if each.may_write]
            assert len(writers) <= 1, f"at {self.now}: {writers}"
        self.now = end

    def write(self, claim: Claim) -> int:
        """The new version; 0: refused."""
        if claim.instead != self.lease.version:
            return 0
        self.lease = Written(self.lease.version + 1, claim.holder, claim.seconds, claim.transitions)
        for each in self.candidates:
            each.tell(self.lease)
        return self.lease.version


class Candidate:
    def __init__(self, world: World, name: str, lease_seconds: int = SECONDS) -> None:
        self.world = world
        self.offset = world.chance.uniform(-1e6, 1e6)
        self.election = Election(name, spread=world.chance.uniform(0, SPREAD), lease_seconds=lease_seconds)
        self.alive = True
        self.awake = 0.0  # the process is stopped until then
        self._told = 0.0
        self.writing = False
        self.tell(world.lease)
        world.candidates.append(self)
        self.step()

    @property
    def clock(self) -> float:
        return self.world.now + self.offset

    @property
    def may_write(self) -> bool:
        return self.alive and self.world.now >= self.awake and self.election.left(self.clock) > 0

    def _then(self, seconds: float, call: Callable[[], None]) -> None:
        """Unless it is dead then, and not before it is awake."""

        def due() -> None:
            if self.world.now < self.awake:
                self.world.later(self.awake - self.world.now, due)
            elif self.alive:
                call()

        self.world.later(seconds, due)

    def tell(self, lease: Written) -> None:
        """By its watch: late, and in order."""
        self._told = max(self._told, self.world.now + self.world.latency())
        values = (lease.version, lease.holder, lease.seconds, lease.transitions)
        self._then(self._told - self.world.now, lambda: self.election.heard(*values, self.clock))

    def step(self) -> None:
        world = self.world
        if world.chance.random() < world.pauses:
            self.awake = world.now + world.chance.uniform(0, 3 * SECONDS)
        claim = None if self.writing else self.election.claim(self.clock)
        if claim is not None:
            self._send(claim)
        self._then(0.05, self.step)

    def _send(self, claim: Claim) -> None:
        world, began, version = self.world, self.clock, 0
        self.writing = True
        there, back = world.latency(), world.latency()
        patience = self.election.patience
        answered = there + back < patience and world.chance.random() >= world.loss

        def arrive() -> None:
            nonlocal version
            version = world.write(claim)

        def answer() -> None:
            self.writing = False
            if answered and version:
                self.election.won(claim, version, began, self.clock)
            else:
                self.election.failed(began, self.clock, in_time=answered)

        world.later(there, arrive)  # also when the sender is dead by then
        self._then(there + back if answered else patience, answer)


@settings(deadline=None, max_examples=40)
@given(
    st.integers(0, 2**32),
    st.sampled_from([0.002, 0.05, 0.5]),
    st.sampled_from([0.0, 0.3]),
    st.sampled_from([0.0, 0.02]),
)
def test_never_two_at_once_and_always_one_again(
    seed: int, slowness: float, loss: float, pauses: float
) -> None:
    """Whoever may write is alone, however slow the API is, whatever gets lost, whoever sleeps. Once that is
    over there is a leader, and another one after its death."""
    world = World(random.Random(seed), slowness, loss, pauses)
    for number in range(3):
        Candidate(world, f"pod-{number}_{number}")
    world.run(30)
    world.loss = world.pauses = 0.0
    world.slowness = 0.002
    world.run(2 * LONGEST)
    [leader] = [each for each in world.candidates if each.may_write]
    leader.alive = False
    world.run(SECONDS + 3 * SPREAD)
    [successor] = [each for each in world.candidates if each.may_write]
    assert successor is not leader


@pytest.mark.parametrize(("nodes", "seconds"), [(0, 3), (999, 3), (1000, 6), (5000, 15), (50_000, 15)])
def test_the_lease_is_longer_in_a_large_cluster(nodes: int, seconds: int) -> None:
    election = Election("a_1")
    election.cluster_size = nodes
    election.heard(0, "", 0, 0, now=0)
    claim = election.claim(0)
    assert claim.seconds == seconds
    election.won(claim, 1, 0, 0)
    assert election.left(0.8 * seconds) > 0


@pytest.mark.parametrize(("nodes", "configured", "seconds"), [(0, 10, 10), (5000, 10, 15), (5000, 60, 60)])
def test_configured_duration_is_the_minimum_of_the_lease(nodes: int, configured: int, seconds: int) -> None:
    election = Election("a_1", lease_seconds=configured)
    election.cluster_size = nodes
    election.heard(0, "", 0, 0, now=0)
    assert election.claim(0).seconds == seconds


@pytest.mark.parametrize("seed", range(4))
def test_terms_do_not_overlap_when_replicas_have_different_durations(seed: int) -> None:
    """Each leader stops renewing but keeps running. `World.run` checks that at most one replica may write."""
    world = World(random.Random(seed), slowness=0.05, loss=0, pauses=0)
    for number, seconds in enumerate((SECONDS, 15, LONGEST)):
        Candidate(world, f"pod-{number}_{number}", seconds)
    world.run(5)
    for _ in world.candidates:
        [leader] = [each for each in world.candidates if each.may_write]
        while leader.writing:
            world.run(0.05)
        leader.writing = True  # like a request that hangs
        world.run(world.lease.seconds + 2)
        assert not leader.may_write

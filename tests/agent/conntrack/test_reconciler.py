"""The reconciler with the kernel's table, in a network namespace of its own."""

import asyncio

import pytest

from agent.core.conntrack.entries import HOST_ZONE, Correction
from agent.core.conntrack.reconciler import ConntrackReconciler, Pending
from agent.datapath.pipeline.registers import ENDED_MARK
from tests.agent.conntrack.tables import SCTP, TCP, UDP, create, entry
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside

pytestmark = pytest.mark.lab

ENDED = ENDED_MARK.mask
ESP = 50
EVERY_KIND = [
    entry(f"{client}:{first}", f"{server}:{second}", protocol=protocol, zone=zone, mark=3)
    for client, server, icmp, echo in (("10.0.0.1", "10.0.0.2", 1, 8), ("fd00::1", "fd00::2", 58, 128))
    for protocol, first, second in (
        *((each, 1000, 80) for each in (TCP, UDP, SCTP)),
        (icmp, 7, echo << 8),
        (icmp, 7, echo << 8 | 5),
        (ESP, 0, 0),
    )
    for zone in (HOST_ZONE, None)
]


class Check:
    def __init__(self, judge):
        self.function = judge

    def judge(self):
        return self.function


@pytest.fixture
def run():
    """Return a function that runs a coroutine, and its threads, in a new network namespace."""
    with Namespace(unique("aoct")) as namespace, inside(namespace.path):
        yield asyncio.run


async def marks(reconciler):
    return {each.key: each.mark async for batch in reconciler.kernel.scan() for each in batch}


def reconciler_with(*judges):
    reconciler = ConntrackReconciler()
    reconciler.checks += map(Check, judges)
    return reconciler


@pytest.mark.parametrize(
    "invalid", EVERY_KIND, ids=lambda each: f"{each.version}-{each.protocol}-{each.zone}-{each.port}"
)
def test_only_the_invalid_entry_is_deleted(run, invalid):
    create(EVERY_KIND)
    reconciler = reconciler_with(lambda each: Correction.DELETE if each.key == invalid.key else None)
    run(reconciler.scan())
    assert run(marks(reconciler)) == {each.key: 3 for each in EVERY_KIND if each is not invalid}


def test_ended_entries_stay_while_a_check_wants_it_or_may_not_know_its_state(run):
    entries = [each for each in EVERY_KIND if each.zone]
    create(entries)
    first = reconciler_with(lambda _: Correction.END, lambda _: Correction.DELETE)
    first.note_synced()
    for _ in range(2):
        run(first.scan())
        assert run(marks(first)) == {each.key: 3 | ENDED for each in entries}

    restarted = reconciler_with(lambda _: None)
    run(restarted.scan())
    assert len(run(marks(restarted))) == len(entries)
    restarted.note_synced()
    run(restarted.scan())
    assert run(marks(restarted)) == {}


def test_entry_that_becomes_valid_during_the_scan_stays(run):
    create(EVERY_KIND)
    reconciler = reconciler_with(None)

    def outdated(_):
        reconciler.checks[0].function = lambda _: None
        return Correction.DELETE

    reconciler.checks[0].function = outdated
    run(reconciler.scan())
    assert len(run(marks(reconciler))) == len(EVERY_KIND)


def test_pending_change_stays_until_a_scan_that_began_after_it_has_finished(run):
    actions = []

    async def wait_enforced():
        actions.pop()()

    def fail():
        raise OSError

    reconciler = ConntrackReconciler(wait_enforced=wait_enforced)
    pending = Pending(reconciler)
    pending.add(["before"])
    actions += [lambda: None, lambda: pending.add(["during"]), fail]
    with pytest.raises(OSError):
        run(reconciler.scan())
    assert set(pending.current()) == {"before"}
    run(reconciler.scan())
    assert set(pending.current()) == {"during"}
    run(reconciler.scan())
    assert not pending.current()


def test_concurrent_corrections_each_delete_their_own_entries(run):
    entries = [entry(f"10.0.0.{number}:1000", "10.0.1.1:53") for number in range(1, 21)]
    create(entries)
    reconciler = ConntrackReconciler()

    def correct(own):
        return reconciler.correct({own}, lambda each: Correction.DELETE if each.source == own else None)

    async def correct_half():
        await asyncio.gather(*(correct(each.source) for each in entries[:10]))

    run(correct_half())
    assert run(marks(reconciler)).keys() == {each.key for each in entries[10:]}

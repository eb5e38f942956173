"""Reconcilers and tasks report a failure to the registry once it lasts, and until it ends."""

import asyncio

import pytest

from runtime import health, metrics
from runtime.backoff import Backoff
from runtime.health import LASTING, Finding, Outage, Severity
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop, Retry, WorkQueue

pytestmark = pytest.mark.usefixtures("virtual_time")


class Work:
    def __init__(self, error):
        self.error = error

    async def __call__(self, *_):
        if self.error:
            raise self.error


@pytest.fixture
async def supervisor(virtual_time):
    supervisor = Supervisor()
    yield supervisor
    await supervisor.close()
    assert health.findings() == []


async def test_an_incident_is_reported_for_a_while_after_its_last_occurrence():
    incident, finding = health.Incident(), Finding("firewall", "It was flushed.")
    assert incident.findings() == []
    for _ in range(2):
        incident.report(finding)
        await asyncio.sleep(health.REMEMBERED - 1)
        assert incident.findings() == [finding]
    await asyncio.sleep(2)
    assert incident.findings() == []


async def test_a_loop_that_keeps_failing_is_a_failure_until_it_succeeds(supervisor):
    work = Work(OSError("no such device"))
    supervisor.start("loop", ReconcileLoop("routes", work, expected=(OSError,), remedy="Add it.").run)
    await asyncio.sleep(LASTING - 1)
    assert health.findings() == []
    await asyncio.sleep(31)
    assert health.findings() == [
        Finding("routes", "Reconciling routes keeps failing: no such device.", "Add it.")
    ]
    assert b'antrea_health_findings{component="routes",severity="failure"} 1.0' in metrics.exposition()[1]
    work.error = None
    await asyncio.sleep(30)
    assert health.findings() == []
    assert b"antrea_health_findings{" not in metrics.exposition()[1]


async def test_a_long_back_off_does_not_make_a_failure_last(supervisor):
    work = Work(OSError("busy"))
    supervisor.start(
        "loop", ReconcileLoop("routes", work, expected=(OSError,), backoff=Backoff(300, 300, jitter=0)).run
    )
    await asyncio.sleep(1)
    work.error = None
    for _ in range(40):
        await asyncio.sleep(10)
        assert health.findings() == []


async def test_failing_objects_are_one_warning_until_they_are_deleted(supervisor):
    queue = WorkQueue(Work(Retry(cause="its pool is full")), name="egress")
    supervisor.start("queue", queue.run)
    for key in "abc":
        queue.add(key)
    await asyncio.sleep(3 * LASTING)
    cause = "Reconciling egress a and others keeps failing: its pool is full."
    assert health.findings() == [Finding("egress", cause, severity=Severity.WARNING)]
    for key in "abc":
        queue.discard(key)
    assert health.findings() == []


async def test_a_retry_names_the_error_from_which_it_was_raised(supervisor):
    async def work():
        raise Retry from TimeoutError()

    supervisor.start("loop", ReconcileLoop("routes", work).run)
    supervisor.start("own", ReconcileLoop("with-a-condition", work, severity=None).run)
    await asyncio.sleep(2 * LASTING)
    assert [each.cause for each in health.findings()] == ["Reconciling routes keeps failing: TimeoutError."]


async def test_a_task_that_keeps_crashing_is_a_failure_until_it_stays_up(supervisor):
    work = Work(KeyError("port"))

    async def task():
        await work()
        await asyncio.Event().wait()

    supervisor.start("server", task)
    await asyncio.sleep(LASTING - 1)
    assert health.findings() == []
    await asyncio.sleep(31)
    assert health.findings() == [Finding("server", "The task server keeps crashing: KeyError: 'port'.")]
    work.error = None
    await asyncio.sleep(LASTING + 1)
    assert health.findings() == []


async def test_a_break_restarts_the_grace_period_of_an_outage():
    outage, finding = Outage(10), Finding("link", "It is down.")
    outage.update(finding)
    await asyncio.sleep(9)
    outage.update(None)
    outage.update(finding)
    await asyncio.sleep(9)
    outage.update(finding)
    assert list(outage.findings()) == []
    await asyncio.sleep(1)
    assert list(outage.findings()) == [finding]


async def test_a_source_with_a_bug_hides_no_other_finding():
    finding = Finding("link", "It is down.")
    with health.reporting(lambda: [1 / 0]), health.reporting(lambda: [finding]):
        first, second = health.findings()
    assert first == finding
    assert "ZeroDivisionError" in second.cause


async def test_a_loop_that_keeps_a_connection_open_ends_its_own_failure(supervisor):
    work, closed = Work(OSError("refused")), asyncio.Event()

    async def connect():
        await work()
        loop.note_working()
        await closed.wait()
        raise OSError("closed")

    loop = ReconcileLoop("channel", connect, expected=(OSError,))
    supervisor.start("loop", loop.run)
    await asyncio.sleep(2 * LASTING)
    assert health.findings()
    work.error = None
    await asyncio.sleep(LASTING)
    assert health.findings() == []
    closed.set()
    await asyncio.sleep(1)
    assert health.findings() == []

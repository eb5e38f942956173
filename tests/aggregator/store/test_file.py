"""The store's file: it lasts, stays within its bounds, and neither damage nor a full disk ends the store."""

from __future__ import annotations

import asyncio
import gzip
import os
import random
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import msgspec
import pytest

from aggregator import config
from aggregator.sinks import columnar
from aggregator.sinks.batching import Unavailable
from aggregator.store import schema
from aggregator.store.sink import FlowStore
from apis.flow.query import KEPT, FlowQuery
from apis.flow.record import Flow
from tests.aggregator.store.shop import HTTP, NASTY, NOW, flow, put
from tests.support.smalldisk import small_disk

ROOT = Path(__file__).parents[3]
DATA = Path(__file__).parents[2] / "data"


def store_in(folder: Path, clock: Any = lambda: NOW, **settings: Any) -> FlowStore:
    return FlowStore(config.FlowStore(path=str(folder), **settings), clock)


async def ports(store: FlowStore, **query: Any) -> list[int]:
    answer = await store.ask(FlowQuery(limit=10_000, **query))
    return [each.destination_transport_port for _, each in reversed(answer.rows)]


async def test_every_field_is_there_after_a_restart(tmp_path: Path) -> None:
    full = Flow(**{f.name: f"{NASTY}\0{n}" if f.type is str else 2**64 - 1 - n for n, f in enumerate(KEPT)})
    store = store_in(tmp_path)
    task = asyncio.create_task(store.run())
    await store.ask(FlowQuery())
    store.take([Flow(octet_delta_count=-1), full])
    task.cancel()
    await asyncio.wait([task])
    rows = (await store_in(tmp_path).ask(FlowQuery())).rows
    assert [msgspec.to_builtins(each) for _, each in rows] == [msgspec.to_builtins(full), {}]
    assert store.path.stat().st_mode & 0o077 == 0


async def test_a_kill_in_the_middle_of_a_write_loses_that_write_alone(tmp_path: Path) -> None:
    store = store_in(tmp_path / "alive")
    await put(store, flow(port=1))
    await put(store, flow(port=2))
    log = shutil.copytree(tmp_path / "alive", tmp_path / "killed") / "flows.duckdb.wal"
    os.truncate(log, log.stat().st_size - 100)
    assert await ports(store_in(tmp_path / "killed")) == [1]


async def test_age_goes_by_the_aggregators_clock_whatever_a_nodes_says(tmp_path: Path) -> None:
    now = NOW
    store = store_in(tmp_path, lambda: now, retention="1h")
    await put(store, flow(port=1, flow_end_seconds=NOW + 10**6))
    now += 1800
    await put(store, flow(port=2, flow_end_seconds=5))
    assert (await ports(store), await ports(store, since=600)) == ([1, 2], [2])
    now += 1900
    await store.flush()
    assert await ports(store) == [2]


@pytest.mark.daemons  # writes too much for the unit tier
async def test_full_store_deletes_oldest_flows_to_stay_within_max_size(tmp_path: Path) -> None:
    store, noise, largest = store_in(tmp_path, max_size=64), random.Random(1), 0
    for batch in range(20):  # 160 MB of which half can be compressed away
        await put(store, *(flow(port=batch, http_vals=noise.randbytes(8000).hex()) for _ in range(500)))
        largest = max(largest, sum(path.stat().st_size for path in tmp_path.iterdir()))  # noqa: ASYNC240
    assert largest <= 64 << 20
    kept = sorted(await ports(store, top="bytes"))
    assert 0 < kept[0] < 19
    assert kept == list(range(kept[0], 20))


async def memory_around_a_burst(folder: Path) -> tuple[int, int]:
    """Return this process's anonymous memory in KiB before a burst of flows, and a minute after it."""

    def used() -> int:
        return int(Path("/proc/self/status").read_text().partition("RssAnon:")[2].split()[0])

    now = NOW
    store = store_in(folder, lambda: now)
    await put(store, flow())
    before = used()
    for _ in range(6):
        await put(store, *(flow(port=port) for port in range(10_000)))
    now += 61
    await store.flush()
    return before, used()


@pytest.mark.daemons  # starts a process, whose heap no other test has used
def test_a_quiet_store_returns_the_memory_of_a_burst(tmp_path: Path) -> None:
    call = f"memory_around_a_burst(pathlib.Path({str(tmp_path)!r}))"
    program = f"import asyncio, pathlib; from {__name__} import *; print(*asyncio.run({call}))"
    before, after = map(int, subprocess.check_output([sys.executable, "-c", program], cwd=ROOT).split())
    assert after - before < 20 << 10


@pytest.mark.daemons  # writes too much for the unit tier
async def test_more_http_requests_than_a_checkpoint_has_memory_for(tmp_path: Path, monkeypatch: Any) -> None:
    monkeypatch.setattr(columnar, "MEMORY", "96MiB")
    store = store_in(tmp_path)
    for batch in range(16):
        requests = (HTTP.replace('"/"', f'"/{batch}/{number}"') * 80 for number in range(480))
        await put(store, *(flow(port=batch, http_vals=each) for each in requests))
    assert set(await ports(store, top="bytes")) == set(range(16))


@pytest.mark.parametrize("damage", ["not a database", "empty", "cut off", "overwritten", "later format"])
async def test_an_unreadable_file_is_put_aside(tmp_path: Path, damage: str, caplog: Any) -> None:
    store = store_in(tmp_path)
    await put(store, flow(port=1))
    store.close()
    whole = store.path.read_bytes()
    if damage == "later format":
        with columnar.connect(str(store.path)) as database:
            database.execute("UPDATE format SET version = 2")
    else:
        left = {"not a database": b"x" * 20000, "empty": b"", "cut off": whole[:20000]}
        store.path.write_bytes(left.get(damage, whole[:20000].ljust(len(whole), b"x")))
    store = store_in(tmp_path)
    store.take([flow(port=2)])
    assert await store.flush() or await store.flush(), store.problem
    assert await ports(store) == [2]
    assert (tmp_path / "flows.duckdb.unreadable").exists()
    assert "Recreating the flow store" in caplog.text


@pytest.mark.parametrize(
    ("damage", "kept"),
    [
        ("DELETE FROM format", [1, 2]),
        ("DROP TABLE format", [1, 2]),
        ("ALTER TABLE format RENAME version TO other", [1, 2]),
        ("ALTER TABLE flows DROP sequence", [2]),
        ("DROP TABLE format; ALTER TABLE flows RENAME TO other", [2]),
    ],
)
async def test_a_lost_version_is_restored_and_unknown_tables_are_put_aside(
    tmp_path: Path, damage: str, kept: list[int]
) -> None:
    store = store_in(tmp_path)
    await put(store, flow(port=1))
    store.close()
    with columnar.connect(str(store.path)) as database:
        database.execute(damage)
    store = store_in(tmp_path)
    store.take([flow(port=2)])
    assert await store.flush() or await store.flush(), store.problem
    assert sorted(await ports(store)) == kept
    assert (tmp_path / "flows.duckdb.unreadable").exists() == (1 not in kept)


async def test_a_file_that_another_process_has_open_is_waited_for(tmp_path: Path) -> None:
    store = store_in(tmp_path)
    await put(store, flow(port=1))
    store.close()
    hold = "import fcntl, sys; fcntl.lockf(f := open(sys.argv[1], 'r+'), fcntl.LOCK_EX); print(); input()"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    other = await asyncio.create_subprocess_exec(sys.executable, "-uSc", hold, store.path, **pipes)
    await other.stdout.readline()
    with pytest.raises(Unavailable, match="lock"):
        await ports(store)
    await other.communicate(b"\n")
    assert await ports(store) == [1]


@pytest.mark.parametrize(("state", "answered"), [("state-0.1.0", 9), ("state-after-0.2.0", 26)])
async def test_released_store_opens_whole(tmp_path: Path, state: str, answered: int) -> None:
    store = store_in(tmp_path, clock=lambda: 0)
    store.path.write_bytes(gzip.decompress((DATA / state / "flows.duckdb.gz").read_bytes()))
    rows = (await store.ask(FlowQuery())).rows
    expected = msgspec.json.decode((DATA / state / "flows.json").read_bytes())
    found = [msgspec.to_builtins(each) for _, each in rows]
    outcomes = [each.pop("outcome", "") for each in found]
    assert found == expected != []
    assert outcomes == ["answered" if "reversePacketTotalCount" in each else "" for each in expected]
    assert len(await ports(store, outcome="answered")) == answered


async def test_an_older_format_is_migrated_completely_or_not_at_all(tmp_path: Path, monkeypatch: Any) -> None:
    store = store_in(tmp_path)
    await put(store, flow(port=1))
    store.close()
    step = "UPDATE flows SET destinationTransportPort = destinationTransportPort"
    monkeypatch.setattr(schema, "FORMAT", 3)
    monkeypatch.setattr(schema, "MIGRATIONS", {1: f"{step} + 1", 2: "SELECT error('interrupted')"})
    with pytest.raises(Unavailable, match="interrupted"):
        await ports(store)
    schema.MIGRATIONS[2] = f"{step} * 10"
    for _ in range(2):
        assert await ports(store) == [20]
        store.close()


def test_every_older_format_has_a_migration() -> None:
    assert list(schema.MIGRATIONS) == list(range(1, schema.FORMAT))


async def test_a_file_from_before_a_column_opens_whole(tmp_path: Path) -> None:
    store = store_in(tmp_path)
    await put(store, flow(port=1))
    store.close()
    with columnar.connect(str(store.path)) as database:
        database.execute("ALTER TABLE flows DROP egressName")
    await put(store, flow(port=2, egress_name="out"))
    assert (await ports(store), await ports(store, egress="out")) == ([1, 2], [2])


@pytest.mark.lab  # for root
@pytest.mark.parametrize("later", [0, 100], ids=["in a write", "in a checkpoint"])
async def test_on_a_full_disk_it_answers_and_tells_and_later_catches_up(tmp_path: Path, later: int) -> None:
    with small_disk(tmp_path / "disk", 2048) as disk:
        now = NOW
        store = store_in(disk.path, lambda: now)
        await put(store, flow(port=1))
        disk.fill()
        now += later
        store.take([flow(port=2)] * 100)
        for _ in range(2):
            assert not await store.flush()
            assert "No space left" in store.problem
            assert await ports(store) == [1]
        disk.empty()
        await put(store)
        assert (await ports(store), store.problem, store.dropped) == ([1] + [2] * 100, "", 0)
        store.close()

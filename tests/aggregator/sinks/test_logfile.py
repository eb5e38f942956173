"""The log, and with it the queue that all these sinks have."""

from __future__ import annotations

import asyncio
import gzip
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aggregator import config
from aggregator.sinks.batching import json_lines
from aggregator.sinks.logfile import LogSink
from apis.flow import csvtext
from tests.aggregator.store.shop import NOW, decided, flow, put
from tests.support.waiting import eventually


def ports(path: Path) -> list[int]:
    return [int(line.split(",")[5]) for line in path.read_text().splitlines()]


@pytest.mark.parametrize(
    "pretty, protocol, policies", [(True, "TCP", "Drop,AntreaNetworkPolicy,,,,,"), (False, "6", "2,2,,,,0,0")]
)
async def test_a_line_is_upstreams(tmp_path: Path, pretty: bool, protocol: str, policies: str) -> None:
    ends = {"source_ip": "fd00::1", "destination_ip": "fd00::2", "source_transport_port": 4000}
    record = flow(**ends, **decided("ingress", 2, "shop/p", 2, "=1,\n"))
    await put(LogSink(config.FlowLogger(path=f"{tmp_path}/log", pretty_print=pretty)), record)
    assert (tmp_path / "log").read_text() == (
        f"{NOW - 5},{NOW},fd00::1,fd00::2,4000,80,{protocol},web,shop,,db,shop,,,,0,,"
        f'p,shop,"\'=1,\\u000a",{policies},,,\n'
    )


async def test_one_filter_is_enough_and_all_its_conditions_count(tmp_path: Path) -> None:
    filters = [
        config.LogFilter(
            ingress_network_policy_rule_actions=["Drop"], egress_network_policy_rule_actions=["None"]
        ),
        config.LogFilter(egress_network_policy_rule_actions=["Reject"]),
    ]
    flows = [
        flow(port=n, **decided("ingress", n // 10), **decided("egress", n % 10)) for n in (0, 20, 21, 13)
    ]
    await put(LogSink(config.FlowLogger(path=f"{tmp_path}/log", filters=filters)), *flows)
    assert ports(tmp_path / "log") == [20, 13]


async def test_rotation_leaves_other_files_alone(tmp_path: Path) -> None:
    (tmp_path / "flows-0.log").touch()
    sink = LogSink(config.FlowLogger(path=f"{tmp_path}/flows.log", max_size=1, max_backups=1))
    for letter in "xyz":
        await put(sink, flow(egress_name=letter * 600_000))
    await put(sink)
    _, old, present = sorted(tmp_path.iterdir())  # noqa: ASYNC240
    assert b"yyy" in gzip.decompress(old.read_bytes())
    assert b"zzz" in present.read_bytes()


@pytest.mark.usefixtures("virtual_time")
async def test_unwritable_log_keeps_newest_records_and_counts_dropped_ones(
    tmp_path: Path, caplog: Any
) -> None:
    (path := tmp_path / "log").mkdir()
    sink = LogSink(config.FlowLogger(path=str(path)))
    sink.queue_bytes = 3000
    task = asyncio.create_task(sink.run())
    for port in range(100):
        sink.take([flow(port=port)])
    await eventually(lambda: "cannot be written" in sink.problem, timeout=120)
    path.rmdir()
    await eventually(lambda: not sink.problem, timeout=120)
    task.cancel()
    await asyncio.wait([task])
    assert 50 < sink.dropped == 100 - sink.sent < 100
    assert ports(path) == list(range(sink.dropped, 100))
    assert caplog.text.count("does not keep up") == caplog.text.count("Failed to write records") == 1


async def test_what_waits_when_a_sink_is_ended_is_counted(tmp_path: Path) -> None:
    sink = LogSink(config.FlowLogger(path=str(tmp_path)))
    sink.take([flow(), flow()])
    task = asyncio.create_task(sink.run())
    await eventually(lambda: sink.problem, timeout=120)
    task.cancel()
    await asyncio.wait([task])
    assert sink.dropped == 2


TEXTS = st.text("a1_./:- ", max_size=3) | st.text("a -=+@,;\"'[]\\\n\x7fé", max_size=3) | st.text(max_size=2)


@given(
    st.lists(st.tuples(TEXTS, st.integers(0, 2**64 - 1), TEXTS), min_size=1, max_size=3),
    st.sampled_from("\"'"),
)
def test_the_short_way_to_csv_changes_no_line(rows: list[tuple[str, int, str]], quote: str) -> None:
    assert csvtext.of_json(json_lines(rows), quote).decode() == csvtext.lines(rows, quote)


async def test_a_sink_lags_while_it_works_and_its_queue_is_half_full(tmp_path: Path) -> None:
    sink = LogSink(config.FlowLogger(path=str(tmp_path)))
    sink.queue_bytes = 3 * len(sink.pack([flow()]))
    sink.take([flow()])
    assert not sink.lags()
    sink.take([flow()])
    assert sink.lags()
    await sink.flush()
    assert sink.problem
    assert not sink.lags(), "one that is down holds nobody back"

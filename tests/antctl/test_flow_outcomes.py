"""Refused and unanswered connections in `antctl flows`, its suggestions and the map."""

from __future__ import annotations

import csv
import json

import pytest
import yaml

from antctl.ui.map.model import summarize
from tests.aggregator.store.shop import flow, put
from tests.antctl.test_flows import Antctl, antctl  # noqa: F401

# ruff: noqa: F811
FLOWS = [
    flow("shop/db", "192.0.2.9", 443, outcome="answered"),
    flow("shop/db", "192.0.2.9", 443, outcome="refused"),
    flow("shop/db", "192.0.2.9", 81, outcome="refused"),
    flow("shop/db", "192.0.2.9", 82, outcome="unanswered"),
    flow("shop/db", "192.0.2.9", 514, protocol_identifier=17, reverse_packet_total_count=0),
]


async def test_every_format_has_the_outcome(antctl: Antctl) -> None:
    await put(antctl.store, *FLOWS)
    assert "TCP/81: allowed, but refused, " in await antctl("flows")
    assert "TCP/82: allowed, but never answered, 1 connection" in await antctl("flows --sum")
    assert json.loads(await antctl("flows --port 81 -o json"))["outcome"] == "refused"
    rows = csv.reader((await antctl("flows -o csv")).splitlines())
    assert [row[-1] for row in rows] == ["outcome", "answered", "refused", "refused", "unanswered", ""]


@pytest.mark.parametrize(
    ("flags", "ports"),
    [
        ("--outcome refused", [443, 81]),
        ("--outcome Unanswered,unknown", [82, 514]),
        ("--outcome answered --outcome unanswered", [443, 82]),
        ("--allowed", [443, 443, 81, 82, 514]),
    ],
)
async def test_flows_are_filtered_by_outcome(antctl: Antctl, flags: str, ports: list[int]) -> None:
    await put(antctl.store, *FLOWS)
    lines = (await antctl(f"flows -o json {flags}")).splitlines()
    assert [json.loads(each)["destinationTransportPort"] for each in lines] == ports


async def test_a_filter_that_cannot_work_is_an_error(antctl: Antctl, monkeypatch: pytest.MonkeyPatch) -> None:
    await antctl("flows --outcome failed", status=1)
    assert "'failed' is not an outcome: use one of answered, refused" in antctl.told
    monkeypatch.setattr("aggregator.store.resource.QUERY_VERSION", 2)
    await antctl("flows --outcome refused", status=1)
    assert "too old for the filter 'outcome'" in antctl.told


async def test_a_suggestion_leaves_out_what_never_connected(antctl: Antctl) -> None:
    await put(antctl.store, *FLOWS)
    policy = next(yaml.safe_load_all(await antctl("flows -n shop --suggest-policy")))
    assert {port["port"] for rule in policy["spec"]["egress"] for port in rule["ports"]} == {443, 514}
    assert [line for line in antctl.told.splitlines() if "left out:" in line] == [
        "(shop/db → 192.0.2.9 TCP/81 is left out: it was refused)",
        "(shop/db → 192.0.2.9 TCP/82 is left out: it was never answered)",
    ]


def test_the_map_counts_each_outcome() -> None:
    [[edge]] = summarize(FLOWS).parts
    assert (edge.verdict, edge.connections) == ("Refused", {"Allowed": 2, "Refused": 2, "Unanswered": 1})

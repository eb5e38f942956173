"""`antctl flows` shows domain names and filters by them."""

from __future__ import annotations

import csv
import json

import pytest

from apis.flow.query import FlowQuery
from tests.aggregator.store.shop import NASTY, flow, put
from tests.antctl.test_flows import Antctl, antctl  # noqa: F401

# ruff: noqa: F811
FLOWS = [
    flow(to="192.0.2.1", port=1, destination_domain_name="api.example.com"),
    flow(to="2001:db8::1", port=2, destination_domain_name="example.com"),
    flow(to="192.0.2.1", port=3, destination_domain_name="badexample.com"),
    flow(to="shop/db.v2", port=4),
]


async def test_every_format_has_the_name(antctl: Antctl) -> None:
    await put(antctl.store, FLOWS[0])
    assert "shop/web → 192.0.2.1 (api.example.com) TCP/1: allowed" in await antctl("flows")
    assert json.loads(await antctl("flows -o json"))["destinationDomainName"] == "api.example.com"
    header, row = csv.reader((await antctl("flows --sum -o csv")).splitlines())
    assert (header[-2], row[-2], len(row)) == ("destinationDomainName", "api.example.com", len(header))


async def test_filters(antctl: Antctl) -> None:
    await put(antctl.store, *FLOWS)
    for words, ports in {
        "--to Example.com.": [2],
        "--to *.example.com": [1],
        "--to *.com:3": [3],
        "-n shop web api.example.com:1": [1],
        "--exclude *.example.com,example.com": [3, 4],
        "--to db.v2": [4],
        "--to example.org": [],
    }.items():
        lines = (await antctl(f"flows -o json {words}")).splitlines()
        assert [json.loads(each)["destinationTransportPort"] for each in lines] == ports, words
    assert "flowExporter.domainNames" in antctl.told
    await antctl("flows --to api.*.com", 1)
    assert "DOMAIN or *.DOMAIN" in antctl.told


async def test_sums_keep_the_names_of_one_address_apart_and_escape_them(antctl: Antctl) -> None:
    names = "a.test", "a.test", NASTY, ""
    await put(antctl.store, *(flow(to="192.0.2.1", destination_domain_name=each) for each in names))
    lines = (await antctl("flows --sum")).splitlines()
    assert [each.isprintable() for each in lines] == [True] * 3


@pytest.mark.parametrize(("namespace", "visible"), [("office", "db.test"), ("shop", "")])
async def test_only_the_clients_team_sees_the_name(antctl: Antctl, namespace: str, visible: str) -> None:
    await put(antctl.store, flow("office/pc", destination_domain_name="db.test"))
    [(_, seen)] = (await antctl.store.ask(FlowQuery(namespace=namespace), redacted=True)).rows
    filtered = await antctl.store.ask(FlowQuery(namespace=namespace, destination="*.test"), redacted=True)
    assert (seen.destination_domain_name, bool(filtered.rows)) == (visible, bool(visible))

"""An agent's sums arrive whole, whoever is restarted and whichever kind of controller is asked."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import pytest

from agent.datapath.pipeline.counters import Traffic
from agent.features.statistics.reporter import Reporter
from agent.features.statistics.totals import Rule
from client.endpoint import Endpoint, bearer
from client.rest import RestClient
from tests.controller import recorded
from tests.controller.recorded import Recorded

WEB, DROP, PASS = (
    Rule("K8sNetworkPolicy", "u1", "ingress[0]"),
    Rule("AntreaNetworkPolicy", "u2", "drop"),
    Rule("AntreaNetworkPolicy", "u2", "pass"),
)


class EarlierClient(RestClient):
    """To a controller that does not read annotations of reports."""

    async def create(self, path: str, body: Any, query: Any = None) -> bytes:
        body["metadata"].pop("annotations", None)
        return await super().create(path, body, query)


@pytest.fixture
async def controllers() -> AsyncIterator[list[Recorded]]:
    async with recorded.controller() as one, recorded.controller() as other:
        for each in (one, other):
            each.statistics.kubernetes.exists("ns", "web", "u1")
            each.statistics.antrea.exists("ns", "native", "u2")
        yield [one, other]


def traffic(controller: Recorded) -> tuple[dict[str, int], dict[str, Any]]:
    web, native = (
        statistics.get("ns", name)
        for statistics, name in (
            (controller.statistics.kubernetes, "web"),
            (controller.statistics.antrea, "native"),
        )
    )
    assert web is not None
    assert native is not None
    rules = {rule["name"]: rule["trafficStats"] for rule in native.get("ruleTrafficStats", ())}
    return web["trafficStats"], rules


@pytest.mark.parametrize("kind", [RestClient, EarlierClient])
async def test_every_report_counts_once(controllers: list[Recorded], kind: type[RestClient]) -> None:
    async with kind(Endpoint(controllers[0].url, headers=bearer("secret"))) as client:

        async def connect() -> RestClient:
            return client

        rules = {WEB: Traffic(1, 5, 500), DROP: Traffic(2, 2, 120)}
        reporter = Reporter("n1", connect, "b1", {})
        await reporter.report(rules, rules)
        rules |= {WEB: Traffic(2, 7, 600), PASS: Traffic(1, 1, 60)}
        await reporter.report(rules, {WEB, PASS})
        await reporter.report(rules, ())
    web, native = traffic(controllers[0])
    assert web == {"sessions": 2, "packets": 7, "bytes": 600}
    assert native == {
        "drop": {"sessions": 2, "packets": 2, "bytes": 120},
        "pass": {"sessions": 1, "packets": 1, "bytes": 60},
    }


async def test_a_controller_that_begins_anew_is_told_everything(controllers: list[Recorded]) -> None:
    clients = [RestClient(Endpoint(each.url, headers=bearer("secret"))) for each in controllers]

    async def connect() -> RestClient:
        return clients[0]

    rules = {WEB: Traffic(1, 5, 500), DROP: Traffic(2, 2, 120)}
    reporter = Reporter("n1", connect, "b1", {})
    await reporter.report(rules, rules)
    clients.reverse()
    reporter.recheck_controller()
    await reporter.report(rules, ())
    assert traffic(controllers[1]) == traffic(controllers[0])
    assert traffic(controllers[1])[0] == {"sessions": 1, "packets": 5, "bytes": 500}
    for client in clients:
        await client.close()


async def test_so_is_one_that_takes_over_while_a_report_is_on_its_way(controllers: list[Recorded]) -> None:
    class Replaced(RestClient):
        async def create(self, path: str, body: Any, query: Any = None) -> bytes:
            if "networkPolicies" in body:
                reporter.recheck_controller()
            return await super().create(path, body, query)

    async with (
        Replaced(Endpoint(controllers[0].url, headers=bearer("secret"))) as first,
        RestClient(Endpoint(controllers[1].url, headers=bearer("secret"))) as second,
    ):
        clients = [first, second]

        async def connect() -> RestClient:
            return clients.pop(0)

        rules = {WEB: Traffic(1, 5, 500)}
        reporter = Reporter("n1", connect, "b1", {})
        await reporter.report(rules, rules)
        await reporter.report(rules, ())
    assert traffic(controllers[1])[0] == {"sessions": 1, "packets": 5, "bytes": 500}


async def test_a_rule_that_has_gone_is_forgotten(controllers: list[Recorded]) -> None:
    """Should it come back, it counts from zero."""
    async with EarlierClient(Endpoint(controllers[0].url, headers=bearer("secret"))) as client:

        async def connect() -> RestClient:
            return client

        reporter = Reporter("n1", connect, "b1", {})
        for rules in ({WEB: Traffic(1, 5, 500)}, {}, {WEB: Traffic(2, 7, 600)}):
            await reporter.report(rules, rules)
    assert traffic(controllers[0])[0] == {"sessions": 3, "packets": 12, "bytes": 1100}


async def test_nodes_and_their_beginnings_are_added_up(controllers: list[Recorded]) -> None:
    async with RestClient(Endpoint(controllers[0].url, headers=bearer("secret"))) as client:

        async def connect() -> RestClient:
            return client

        for node, beginning in (("n1", "b1"), ("n1", "b2"), ("n2", "b1")):
            rules = {WEB: Traffic(1, 5, 500)}
            await Reporter(node, connect, beginning, {}).report(rules, rules)
    assert traffic(controllers[0])[0] == {"sessions": 3, "packets": 15, "bytes": 1500}


async def test_totals_of_an_unknown_policy_type_are_not_reported(controllers: list[Recorded]) -> None:
    async with RestClient(Endpoint(controllers[0].url, headers=bearer("secret"))) as client:

        async def connect() -> RestClient:
            return client

        rules = {Rule("TypeOfALaterRelease", "u3", ""): Traffic(1, 1, 60), WEB: Traffic(1, 5, 500)}
        await Reporter("n1", connect, "b1", rules).report(rules, ())
    assert traffic(controllers[0])[0] == {"sessions": 1, "packets": 5, "bytes": 500}

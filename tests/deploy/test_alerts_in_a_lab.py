"""Prometheus scrapes a lab as the charts' PodMonitors say, and the charts' alerts fire for real incidents."""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import Container, Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from lab import apply
from lab.addressing import CONTROL_ADDRESS, node_addresses
from lab.handle import Lab
from runtime.durations import duration
from tests.deploy import helm
from tests.deploy.monitoring import QUERIES, RULES
from tests.deploy.prometheus import Document, Prometheus, running_prometheus, scrape_job
from tests.deploy.test_monitoring import as_in_the_manual
from tests.support.lab import running_lab
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.kubernetes, pytest.mark.lab]

SPEEDUP = 20  # of each alert's `for`; test_monitoring.py checks the real durations
PLACES = {
    # In a lab, only these addresses of a Node work without Open vSwitch.
    "antrea-agent": {f"node-{index}": node_addresses(index, "ipv4").management for index in (1, 2)},
    "antrea-controller": {"control-plane": CONTROL_ADDRESS},
    "flow-aggregator": {"control-plane": CONTROL_ADDRESS},
}
TARGETS = {
    ("antrea-agents", "node-1"),
    ("antrea-agents", "node-2"),
    ("antrea-controllers", "control-plane"),
    ("flow-aggregator", "control-plane"),
}


async def install(lab: Lab, objects: helm.Objects, directory: Path) -> list[Document]:
    """Create the charts' accounts for Prometheus, and return a scrape job for each PodMonitor."""
    async with lab.client() as client:
        await apply.apply_all(
            client, [each for name, each in objects.items() if name.endswith("-metrics-reader")]
        )
        monitors = [each for each in objects.values() if each["kind"] == "PodMonitor"]
        return [await scrape_job(each, objects, PLACES, client, directory) for each in monitors]


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with running_lab("alerts", flows=True) as lab:
        yield lab


@pytest.fixture(scope="module")
def prometheus(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Prometheus]:
    directory = tmp_path_factory.mktemp("prometheus")
    objects = as_in_the_manual("antrea") | as_in_the_manual("flow-aggregator")
    rules = objects["PrometheusRule/antrea-alerts"]["spec"]
    for rule in rules["groups"][0]["rules"]:
        rule["for"] = f"{round(duration(rule.get('for', '0s')) / SPEEDUP)}s"
    with running_prometheus(lab, asyncio.run(install(lab, objects, directory)), rules, directory) as started:
        wait_until_scraped(started)
        yield started


def wait_until_scraped(prometheus: Prometheus) -> None:
    wait_until(
        lambda: {(each["job"], each["node"]) for each in prometheus.query("up == 1")},
        lambda: [(each["labels"], each["lastError"]) for each in prometheus.get("targets")["activeTargets"]],
        equals=TARGETS,
        ignoring=subprocess.CalledProcessError,
    )


def firing(prometheus: Prometheus) -> set[tuple[str, str, str]]:
    """Return the name, severity and summary of each firing alert."""
    return {
        (each["labels"]["alertname"], each["labels"]["severity"], each["annotations"]["summary"])
        for each in prometheus.get("alerts")["alerts"]
        if each["state"] == "firing"
    }


def wait_until_quiet(prometheus: Prometheus, alerts: Container[str] = RULES) -> None:
    """Wait until these alerts have been evaluated again, and none is pending or firing."""
    began = datetime.now(UTC)

    def active() -> list[Document]:
        return [
            each
            for each in prometheus.get("rules")["groups"][0]["rules"]
            if each["name"] in alerts
            and (
                (each["health"], each["state"]) != ("ok", "inactive")
                or datetime.fromisoformat(each["lastEvaluation"]) < began
            )
        ]

    wait_until(active, equals=[])


def test_healthy_cluster_raises_no_alert(prometheus: Prometheus) -> None:
    wait_until_quiet(prometheus)


def test_dashboard_queries_run(prometheus: Prometheus) -> None:
    results = {query: prometheus.query(query.replace("$__rate_interval", "1m")) for query in QUERIES}
    flows = results["topk(10, antrea_agent_ovs_total_flow_count)"]
    assert {each["instance"] for each in flows} == {"node-1", "node-2"}


def test_incidents_fire_alerts_that_resolve(lab: Lab, prometheus: Prometheus) -> None:
    expected = {
        (
            "AntreaComponentFailing",
            "critical",
            "The component openflow of node-1 (antrea-agents) is failing.",
        ),
        ("AntreaAgentDown", "critical", "The agent node-2 does not respond."),
    }
    stopped = ("node-1/ovs-vswitchd", "node-2/antrea-agent")
    for process in stopped:
        lab.stop_process(process)
    wait_until(lambda: expected - firing(prometheus), lambda: firing(prometheus), equals=set(), timeout=120)
    for process in stopped:
        lab.start_process(process)
    wait_until_scraped(prometheus)
    wait_until_quiet(prometheus, {name for name, _, _ in expected})

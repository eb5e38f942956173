"""The shipped alert rules and dashboard, and the metrics that they use."""

from __future__ import annotations

import functools
import json
import re

import yaml
from prometheus_client.parser import text_string_to_metric_families

from tests.deploy.image import ROOT
from tests.docs.pages import DOCS

RULES_FILE = ROOT / "deploy/monitoring/alerts.yaml"
RULES = {rule["alert"]: rule for rule in yaml.safe_load(RULES_FILE.read_text())["groups"][0]["rules"]}
DASHBOARD = json.loads(RULES_FILE.with_name("grafana-dashboard.json").read_text())
QUERIES = [target["expr"] for panel in DASHBOARD["panels"] for target in panel["targets"]]

# The first prefix that a metric has determines which test looks for it in a running process.
SOURCES = {
    "antrea_controller_ippool_": "ippools",  # tests/agent/test_ippools.py
    "antrea_controller_": "controller",  # tests/controller/test_operations.py
    "antrea_flow_aggregator_": "aggregator",  # tests/aggregator/test_process.py
    "antrea_agent_ipsec_": "ipsec",  # tests/kernel/test_encryption.py
    "": "agent",  # tests/e2e/test_flow_export.py
}


def used_metrics(source: str) -> set[str]:
    """Return the metrics of one source that the rules or the dashboard use."""
    text = " ".join([*QUERIES, *(rule["expr"] for rule in RULES.values())])
    text = re.sub(r"\{.*?\}|\[.*?\]|\b(by|without|ignoring) \(.*?\)", " ", text)  # labels and ranges
    names = set(re.findall(r"\b\w+_\w+\b(?!\()", text))
    used = {name for name in names if SOURCES[next(filter(name.startswith, SOURCES))] == source}
    assert used, source
    return used


def missing_metrics(source: str, exposition: str) -> set[str]:
    """Return the used metrics that a response from /metrics lacks, and those that the reference lacks."""
    # A healthy process declares antrea_health_findings, but has no series of it.
    exported = re.findall(r"(?m)^(?:# TYPE (?=antrea_health_findings ))?(\w+)", exposition)
    return used_metrics(source) - set(exported) | undocumented_metrics(exposition)


@functools.cache
def documented_metrics() -> dict[str, tuple[str, set[str]]]:
    """Return the type and the labels of each metric that the reference describes."""
    entries = re.findall(
        r"### (\w+)\n\n\*\*(\w+)\*\*(.*?)\. \w.+", (DOCS / "reference/metrics.md").read_text()
    )
    return {name: (kind.lower(), set(re.findall(r"`(\w+)`", labels))) for name, kind, labels in entries}


def undocumented_metrics(exposition: str) -> set[str]:
    """Return the exported metrics that the reference lacks, or gives another type or other labels."""
    wrong = set()
    for family in text_string_to_metric_families(exposition):
        name = f"{family.name}_total" if family.type == "counter" else family.name
        kind, labels = documented_metrics().get(name, ("", set()))
        if kind != family.type or any(set(each.labels) - {"le"} != labels for each in family.samples):
            wrong.add(name)
    wrong.discard("greetings")  # tests/agent/greeting.py may have registered it in this process
    return {name for name in wrong if not name.endswith("_created")}

"""The shipped alert rules and dashboard, and the metrics that they use."""

from __future__ import annotations

import json
import re

import yaml

from tests.deploy.image import ROOT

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
    text = re.sub(r"\{.*?\}|\[.*?\]|\b(by|without) \(.*?\)", " ", text)  # labels and ranges
    names = set(re.findall(r"\b\w+_\w+\b(?!\()", text))
    used = {name for name in names if SOURCES[next(filter(name.startswith, SOURCES))] == source}
    assert used, source
    return used


def missing_metrics(source: str, exposition: str) -> set[str]:
    """Return the source's used metrics that have no sample in a response from /metrics."""
    return used_metrics(source) - set(re.findall(r"(?m)^\w+", exposition))

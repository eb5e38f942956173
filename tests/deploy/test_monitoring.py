"""promtool evaluates the alert rules and parses the dashboard's queries, and the chart installs both."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.deploy.monitoring import DASHBOARD, QUERIES, RULES, RULES_FILE
from tests.deploy.test_helm import rendered
from tests.docs.pages import anchor, code, headings

DAY = 86400
# For each alert: series with a sample every minute, and the labels and summaries that fire after 20 minutes.
CASES: dict[str, tuple[dict[str, str], list[tuple[dict[str, str], str]]]] = {
    "AntreaPoliciesNotRealized": (
        {
            'controller_unrealized_policies{instance="a",phase="Failed"}': "2x20",
            'controller_unrealized_policies{instance="b",phase="Failed"}': "2x20",
            'controller_unrealized_policies{instance="a",phase="Realizing"}': "0x17 5x3",
        },
        [({"phase": "Failed"}, "Policies in the phase Failed: 2.")],
    ),
    "AntreaAgentDisconnected": (
        {
            'agent_controller_connected{instance="a"}': "1x5 0x15",
            'agent_controller_connected{instance="brief"}': "1x17 0x3",
        },
        [({"instance": "a"}, "The agent a has no controller.")],
    ),
    "AntreaControllerAbsent": (
        {"controller_flushes_total": "1 2 stale"},
        [({}, "Prometheus has no metrics from any controller.")],
    ),
    "AntreaCertificateExpiring": (
        {
            'controller_certificate_expiration_seconds{instance="a"}': f"{13 * DAY}x20",
            'flow_aggregator_certificate_expiration_seconds{instance="b"}': f"{DAY}x20",
            'agent_ipsec_certificate_expiration_seconds{instance="c"}': "1x20",
            'controller_certificate_expiration_seconds{instance="valid"}': f"{15 * DAY}x20",
            'agent_ipsec_certificate_expiration_seconds{instance="none"}': "0x20",
        },
        [({"instance": name}, f"The certificate of {name} expires in less than 14 days.") for name in "abc"],
    ),
    "AntreaExternalIPPoolNearlyFull": (
        {
            f'controller_external_ip_pool_{name}{{instance="{replica}",pool="{pool}"}}': f"{value}x20"
            for pool, used, capacity in (("p", 9, 10), ("roomy", 8, 10), ("empty", 0, 0))
            for name, value in (("used", used), ("capacity", capacity))
            for replica in "ab"
        },
        [({"pool": "p"}, "The ExternalIPPool p is 90% full.")],
    ),
    "AntreaIPPoolNearlyFull": (
        {
            f'controller_ippool_{name}_addresses{{instance="a",ippool="{pool}"}}': f"{value}x20"
            for pool, used, available in (("p", 9, 1), ("q", 4, 0), ("roomy", 8, 2), ("empty", 0, 0))
            for name, value in (("used", used), ("available", available))
        },
        [({"ippool": "p"}, "The IPPool p is 90% full."), ({"ippool": "q"}, "The IPPool q is 100% full.")],
    ),
    "AntreaPodCIDRNearlyFull": (
        {
            'agent_pod_cidr_used{pool="10.0.0.0/24"}': "253x20",
            'agent_pod_cidr_capacity{pool="10.0.0.0/24"}': "253x20",
            'agent_pod_cidr_used{pool="10.0.1.0/24"}': "110x20",
            'agent_pod_cidr_capacity{pool="10.0.1.0/24"}': "253x20",
        },
        [({"pool": "10.0.0.0/24"}, "The Pod CIDR 10.0.0.0/24 is 100% full.")],
    ),
    "AntreaFlowRecordsDropped": (
        {
            'agent_flow_export_dropped_total{instance="a",reason="backlog"}': "0+5x20",
            'agent_flow_export_dropped_total{instance="recovered",reason="send"}': "0 9x19",
        },
        [({"instance": "a", "reason": "backlog"}, "The agent a drops flow records (backlog).")],
    ),
    "AntreaAggregatorRecordsDropped": (
        {
            'flow_aggregator_sink_records_dropped_total{sink="clickHouse"}': "0+5x20",
            'flow_aggregator_incidents_total{kind="lost"}': "0+5x20",
            'flow_aggregator_incidents_total{kind="unpaired"}': "0+5x20",
        },
        [
            ({"sink": "clickHouse"}, "The flow aggregator drops records (clickHouse)."),
            ({"kind": "lost"}, "The flow aggregator drops records (lost)."),
        ],
    ),
}


def promtool(command: str, document: Any, directory: Path) -> None:
    (path := directory / "input.yaml").write_text(json.dumps(document))
    done = subprocess.run(["promtool", command, "rules", path], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_each_alert_links_to_its_section_of_the_manual() -> None:
    links = {name: rule["annotations"]["runbook_url"] for name, rule in RULES.items()}
    assert links == {
        name: f"docs/operations/alerts.md#{anchor(name)}" for name in headings("operations/alerts.md")[1:]
    }


@pytest.mark.kubernetes
@pytest.mark.parametrize("alert", RULES)
def test_an_alert_fires_only_for_its_problem(alert: str, tmp_path: Path) -> None:
    rule, (series, firing) = RULES[alert], CASES[alert]
    expected = [
        {"exp_labels": rule["labels"] | labels, "exp_annotations": rule["annotations"] | {"summary": summary}}
        for labels, summary in firing
    ]
    case = {
        "interval": "1m",
        "input_series": [{"series": f"antrea_{name}", "values": values} for name, values in series.items()],
        "alert_rule_test": [{"alertname": alert, "eval_time": "20m", "exp_alerts": expected}],
    }
    promtool("test", {"rule_files": [str(RULES_FILE)], "tests": [case]}, tmp_path)


@pytest.mark.kubernetes
def test_the_dashboards_queries_are_valid(tmp_path: Path) -> None:
    queries = (query.replace("$__rate_interval", "5m") for query in QUERIES)
    rules = [{"record": f"query{number}", "expr": query} for number, query in enumerate(queries)]
    promtool("check", {"groups": [{"name": "dashboard", "rules": rules}]}, tmp_path)


@pytest.mark.kubernetes
def test_the_manuals_values_install_both(tmp_path: Path) -> None:
    (values,) = code("operations/monitoring.md", "Install the alerts and the dashboard", "yaml")
    found = rendered(given=yaml.safe_load(values))
    alerts, dashboard = found["PrometheusRule/antrea-alerts"], found["ConfigMap/antrea-dashboard"]
    linked = RULES_FILE.read_text().replace(
        "url: docs/", "url: https://git.example/antrea-py/blob/main/docs/"
    )
    assert alerts["spec"] == yaml.safe_load(linked)
    promtool("check", alerts["spec"], tmp_path)
    assert json.loads(dashboard["data"]["antrea.json"]) == DASHBOARD
    assert alerts["metadata"]["labels"] == {"app": "antrea", "release": "kube-prometheus-stack"}
    assert dashboard["metadata"]["labels"] == {"app": "antrea", "grafana_dashboard": "1"}
    assert alerts["metadata"]["namespace"] == dashboard["metadata"]["namespace"] == "monitoring"

"""promtool evaluates the alert rules and parses the dashboard's queries, and the charts install them."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.deploy import helm
from tests.deploy.monitoring import DASHBOARD, QUERIES, RULES, RULES_FILE
from tests.deploy.prometheus import selected_ports
from tests.deploy.test_helm import rendered
from tests.docs.pages import anchor, code, headings

DAY = 86400
AGENTS = "antrea-agents"
# For each alert: series with a sample every minute, and the labels and summaries that fire after 20 minutes.
CASES: dict[str, tuple[dict[str, str], list[tuple[dict[str, str], str]]]] = {
    "AntreaComponentFailing": (
        {
            'health_findings{instance="a",job="j",component="ovsdb",severity="failure"}': "_x17 1x3",
            'health_findings{instance="brief",job="j",component="ovsdb",severity="failure"}': "_x19 1 1",
            'health_findings{instance="a",job="j",component="bgp",severity="warning"}': "1x20",
            'health_findings{instance="a",job="j",component="connectivity",severity="failure"}': "1x20",
            'health_findings{instance="a",job="j",component="controller",severity="failure"}': "1x20",
            'agent_controller_connected{instance="a",job="j"}': "0x20",
            'health_findings{instance="b",job="j",component="controller",severity="failure"}': "1x20",
            'agent_controller_connected{instance="b",job="j"}': "1x20",
        },
        [
            (
                {"instance": name, "job": "j", "component": component},
                f"The component {component} of {name} (j) is failing.",
            )
            for name, component in (("a", "ovsdb"), ("b", "controller"))
        ],
    ),
    "AntreaComponentWarning": (
        {
            'health_findings{instance="a",job="j",component="bgp",severity="warning"}': "2x20",
            'health_findings{instance="a",job="j",component="ovsdb",severity="failure"}': "1x20",
            'health_findings{instance="a",job="j",component="pod-cidr",severity="warning"}': "1x20",
            'health_findings{instance="failing",job="j",component="bgp",severity="warning"}': "1x20",
            'health_findings{instance="failing",job="j",component="bgp",severity="failure"}': "1x20",
        },
        [
            (
                {"instance": "a", "job": "j", "component": "bgp"},
                "The component bgp of a (j) reports a warning.",
            )
        ],
    ),
    "AntreaConnectivityFailing": (
        {
            'health_findings{instance="a",node="a",component="connectivity",severity="failure"}': "2x20",
            'health_findings{instance="b",node="b",component="connectivity",severity="failure"}': "1x20",
            'health_findings{instance="c",node="c",component="connectivity",severity="warning"}': "1x20",
            'health_findings{instance="d",node="d",component="ovsdb",severity="failure"}': "1x20",
        },
        [({"component": "connectivity"}, "Agents whose probes of other Nodes fail: 2.")],
    ),
    "AntreaAgentDown": (
        {
            f'up{{job="{job}",instance="{node}",pod="{pod}"}}': values
            for job, node, pod, values in (
                (AGENTS, "dead", "a", "1x14 0x5"),
                (AGENTS, "joined-and-died", "b", "_x13 1 1 0x5"),
                (AGENTS, "never-started", "c", "_x5 0x15"),
                (AGENTS, "replaced-in-vain", "old", "1x10 0x7 stale"),
                (AGENTS, "replaced-in-vain", "new", "_x19 0 0"),
                (AGENTS, "joining", "d", "_x6 0x14"),
                (AGENTS, "upgrading", "old", "1x15 stale"),
                (AGENTS, "upgrading", "new", "_x16 0x4"),
                (AGENTS, "removed", "e", "1x5 0x10 stale"),
                ("kube-system/antrea-agent", "own-job", "f", "1x5 0x15"),
                ("kubelet", "other", "g", "1x5 0x15"),
            )
        },
        [
            ({"job": job, "instance": node}, f"The agent {node} does not respond.")
            for job, node in (
                (AGENTS, "dead"),
                (AGENTS, "joined-and-died"),
                (AGENTS, "never-started"),
                (AGENTS, "replaced-in-vain"),
                ("kube-system/antrea-agent", "own-job"),
            )
        ],
    ),
    "AntreaPoliciesNotRealized": (
        {
            'controller_unrealized_policies{instance="a",node="a",phase="Failed"}': "2x20",
            'controller_unrealized_policies{instance="b",node="b",phase="Failed"}': "2x20",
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
            f'controller_external_ip_pool_{name}{{instance="{at}",node="{at}",pool="{pool}"}}': f"{value}x20"
            for pool, used, capacity in (("p", 9, 10), ("roomy", 8, 10), ("empty", 0, 0))
            for name, value in (("used", used), ("capacity", capacity))
            for at in "ab"
        },
        [({"pool": "p"}, "The ExternalIPPool p is 90% full.")],
    ),
    "AntreaIPPoolNearlyFull": (
        {
            f'controller_ippool_{name}_addresses{{instance="a",node="a",ippool="{pool}"}}': f"{value}x20"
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


def as_in_the_manual(chart: str, settings: str = "") -> helm.Objects:
    """Render a chart with the values of the manual, which has one block for each of these three."""
    page = "operations/monitoring.md"
    blocks = code(page, "Scrape with the Prometheus Operator", "yaml")
    values = yaml.safe_load(blocks[("antrea", "flow-aggregator", "antrea-multicluster").index(chart)])
    if chart == "antrea":
        (more,) = code(page, "Install the alerts and the dashboard", "yaml")
        values["monitoring"] |= yaml.safe_load(more)["monitoring"]
    namespace = chart if chart == "flow-aggregator" else "kube-system"
    return helm.objects(
        helm.run("template", "-n", namespace, helm.CHARTS / chart, f"--set={settings}", values=values)
    )


def monitors(objects: helm.Objects) -> dict[str, Any]:
    return {each["metadata"]["name"]: each for each in objects.values() if each["kind"] == "PodMonitor"}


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
        "input_series": [
            {"series": name if name.startswith("up{") else f"antrea_{name}", "values": values}
            for name, values in series.items()
        ],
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
    found = as_in_the_manual("antrea")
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


@pytest.mark.kubernetes
@pytest.mark.parametrize(
    ("chart", "settings", "ports"),
    [
        ("antrea", "agent.apiPort=1,controller.replicas=3", {"antrea-agent": 1, "antrea-controller": 10349}),
        ("antrea", "monitoring.podMonitor.scrapeAgentsUnverified=false", {"antrea-controller": 10349}),
        ("antrea", "agent.enablePrometheusMetrics=false", {"antrea-controller": 10349}),
        (
            "antrea",
            "controller.enablePrometheusMetrics=false,ovs.datapathType=netdev",
            {"antrea-agent": 10350},
        ),
        ("flow-aggregator", "apiServer.apiPort=2", {"flow-aggregator": 2}),
        ("antrea-multicluster", "role=both", {"antrea-mc-controller": 8081}),
    ],
)
def test_each_pod_monitor_selects_one_port(chart: str, settings: str, ports: dict[str, int]) -> None:
    found = as_in_the_manual(chart, settings)
    selected = {name: list(selected_ports(each, found)) for name, each in monitors(found).items()}
    assert selected == {name: [(name, port)] for name, port in ports.items()}
    assert {each["metadata"]["labels"]["release"] for each in monitors(found).values()} == {
        "kube-prometheus-stack"
    }


@pytest.mark.kubernetes
@pytest.mark.parametrize("chart", ["antrea", "flow-aggregator"])
def test_scrape_token_may_only_get_metrics(chart: str) -> None:
    found = as_in_the_manual(chart)
    assert monitors(found)
    for name, monitor in monitors(found).items():
        (endpoint,) = monitor["spec"]["podMetricsEndpoints"]
        assert ("insecureSkipVerify" in endpoint["tlsConfig"]) == (name == "antrea-agent")
        secret = found[f"Secret/{endpoint['authorization']['credentials']['name']}"]["metadata"]
        account = secret["annotations"]["kubernetes.io/service-account.name"]
        subject = {"kind": "ServiceAccount", "name": account, "namespace": monitor["metadata"]["namespace"]}
        (role,) = (each["roleRef"] for each in found.values() if subject in each.get("subjects", ()))
        assert found[f"ClusterRole/{role['name']}"]["rules"] == [
            {"nonResourceURLs": ["/metrics"], "verbs": ["get"]}
        ]


@pytest.mark.kubernetes
def test_unverified_scraping_of_agents_needs_a_decision() -> None:
    for decision in ("", ",monitoring.podMonitor.scrapeAgentsUnverified=no"):
        with pytest.raises(helm.Refused, match="scrapeAgentsUnverified to true"):
            rendered(f"monitoring.podMonitor.enable=true{decision}")


@pytest.mark.kubernetes
@pytest.mark.parametrize("address", ["", ":0", "127.0.0.1:8081"])
def test_multicluster_pod_monitor_needs_a_reachable_port(address: str) -> None:
    with pytest.raises(helm.Refused, match=r"set metrics\.bindAddress"):
        as_in_the_manual("antrea-multicluster", f"metrics.bindAddress={address}")

"""The reference has every metric, as Prometheus sees it."""

from __future__ import annotations

import re

from manual.reference.metrics import PACKAGES, definitions
from runtime import metrics
from tests.deploy.monitoring import SOURCES, documented_metrics, undocumented_metrics, used_metrics
from tests.docs.pages import DOCS, ROOT


def test_the_registry_exports_what_is_documented() -> None:
    defined = {each.name for each in definitions()}
    exposition = metrics.exposition()[1].decode()
    assert "node_ipam_controller_cidrset_usage_cidrs" in exposition
    assert defined == set(documented_metrics())
    assert undocumented_metrics(exposition) == set()


def test_no_source_file_has_an_undocumented_metric() -> None:
    files = {path for package in PACKAGES for path in (ROOT / package).rglob("*.py")}
    source = "".join(path.read_text() for path in files - {ROOT / "runtime/metrics.py"})
    assert re.findall(r"(?:MetricFamily\(|registry=\S*REGISTRY).*", source) == [], "use runtime.metrics"
    names = re.findall(r'"((?:antrea_(?:agent|controller|flow|proxy)|node_ipam)_\w+)"', source)
    assert len(names) > 50
    assert [name for name in names if not any(each.startswith(name) for each in documented_metrics())] == []


def test_the_metrics_of_alerts_and_dashboard_are_documented() -> None:
    used = {name for source in SOURCES.values() for name in used_metrics(source)}
    assert {name.removesuffix("_bucket") for name in used} <= set(documented_metrics())


def test_types_labels_and_sections() -> None:
    found = documented_metrics()
    assert found["antrea_agent_bgp_session_down_total"] == ("counter", {"peer", "asn"})
    assert found["antrea_agent_memberlist_dropped_total"] == ("counter", {"reason"})
    assert found["antrea_agent_pod_cidr_used"] == ("gauge", {"pool"})
    assert found["antrea_controller_address_group_sync_duration_milliseconds"] == ("histogram", set())
    common = (DOCS / "reference/metrics.md").read_text().partition("## Common to all components")[2]
    assert "process_cpu_seconds_total" in common
    assert "antrea_proxy_" not in common


def test_another_name_type_or_label_is_noticed() -> None:
    for name, kind, labels in (
        ("antrea_new", "gauge", ""),
        ("antrea_task_crashes_total", "gauge", '{task="a"}'),
        ("antrea_task_crashes_total", "counter", '{name="a"}'),
    ):
        assert undocumented_metrics(f"# TYPE {name} {kind}\n{name}{labels} 1\n") == {name}

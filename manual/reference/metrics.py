"""The reference of Prometheus metrics, from the definitions that runtime/metrics.py records."""

from __future__ import annotations

import re
from importlib import import_module
from typing import cast

from prometheus_client import ProcessCollector

from manual import DOCS
from manual.reference.markdown import anchor, page, text
from runtime.metrics import DEFINITIONS, Definition, Kind

PACKAGES = ("agent", "aggregator", "apiserver", "client", "controller", "multicluster", "runtime")
# Each section's name prefixes. A metric is in the first section that matches.
SECTIONS = {
    "Agent": ("antrea_agent_", "antrea_proxy_"),
    "Controller": ("antrea_controller_", "node_ipam_controller_"),
    "Flow aggregator": ("antrea_flow_aggregator_",),
    "Common to all components": ("",),
}
INTRODUCTION = """\
[Monitoring](../operations/monitoring.md) explains how to scrape these Prometheus metrics. Those of an
optional feature are absent or 0 while it is off. antrea-mc-controller exports the common metrics,
and `antrea_controller_certificate_expiration_seconds` for its webhook's certificate.

A histogram has the series `NAME_bucket`, `NAME_sum` and `NAME_count`. Histograms and some counters also have
a `_created` series with their start time. A gauge marked as cumulative is a counter that keeps upstream
Antrea's name without `_total`; `rate()` works on it."""


def definitions() -> list[Definition]:
    """Return all metrics. Features load lazily, so this imports every module that may define one."""
    for package in PACKAGES:
        for path in sorted((DOCS.parent / package).rglob("[!_]*.py")):
            if re.search(rb"(?m)^from runtime.*(metrics|SharedResources)", path.read_bytes()):
                import_module(".".join(path.relative_to(DOCS.parent).with_suffix("").parts))
    process = [
        Definition(cast(Kind, each.type), each.samples[0].name, each.documentation, ())
        for each in ProcessCollector(registry=None).collect()
    ]
    return sorted([*DEFINITIONS.values(), *process], key=lambda each: each.name)


def pages() -> dict[str, str]:
    sections = {title: [f"## {title}"] for title in SECTIONS}
    for metric in definitions():
        title = next(title for title, prefixes in SECTIONS.items() if metric.name.startswith(prefixes))
        labels = f", by `{'`, `'.join(metric.labels)}`" if metric.labels else ""
        sections[title] += [f"### {metric.name}", f"**{metric.kind.title()}**{labels}. {text(metric.text)}"]
    contents = "\n".join(f"- [{title}](#{anchor(title)})" for title in SECTIONS)
    blocks = [block for section in sections.values() for block in section]
    return {"metrics.md": page("Metrics", "the metrics' help texts", INTRODUCTION, contents, *blocks)}

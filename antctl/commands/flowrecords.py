"""``antctl get flowrecords`` and ``get recordmetrics``: the flow aggregator's table, and its counts."""

from __future__ import annotations

from typing import Any

import click

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import leaf
from antctl.cli.registry import Spec
from antctl.output import decode, write
from antctl.output.table import render

FILTERS = {
    "--srcip": "source address",
    "--dstip": "destination address",
    "--proto": "protocol number",
    "--srcport": "source port",
    "--dstport": "destination port",
}
RECORD_COLUMNS = {
    "SRC_IP": "sourceIPv4Address",
    "DST_IP": "destinationIPv4Address",
    "SPORT": "sourceTransportPort",
    "DPORT": "destinationTransportPort",
    "PROTO": "protocolIdentifier",
    "SRC_POD": "sourcePodName",
    "DST_POD": "destinationPodName",
    "SRC_NS": "sourcePodNamespace",
    "DST_NS": "destinationPodNamespace",
    "SERVICE": "destinationServicePortName",
}
COUNT_COLUMNS = {
    "RECORDS-EXPORTED": "numRecordsExported",
    "RECORDS-RECEIVED": "numRecordsReceived",
    "RECORDS-DROPPED": "numRecordsDropped",
    "FLOWS": "numFlows",
    "EXPORTERS-CONNECTED": "numConnToCollector",
}
SINKS = ("ClickHouse", "S3", "Log", "IPFIX")


def build(spec: Spec, mode: Mode) -> click.Command:
    if spec.name == "recordmetrics":
        return leaf(spec, mode, metrics)
    options = [
        click.Option([flag], default="", help=f"only flows with this {what}")
        for flag, what in FILTERS.items()
    ]
    return leaf(spec, mode, records, options=options)


def records(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    return write(decode(session.get("/flowrecords", flags)) or [], form, _records_table)


def metrics(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    return write(decode(session.get("/recordmetrics")), form, _metrics_table)


def _records_table(found: list[dict[str, Any]]) -> str:
    def cell(record: dict[str, Any], name: str) -> str:
        text = str(record.get(name, record.get(name.replace("IPv4", "IPv6"), "<nil>")))
        return text if text.isprintable() else ascii(text)

    rows = [[cell(record, name) for name in RECORD_COLUMNS.values()] for record in found]
    return render(list(RECORD_COLUMNS), rows) if rows else "\n"


def _metrics_table(figures: dict[str, Any]) -> str:
    cells = {column: str(figures.get(name, 0)) for column, name in COUNT_COLUMNS.items()}
    for sink in SINKS:
        cells[f"{sink.upper()}-EXPORTER"] = "true" if figures.get(f"with{sink}Exporter") else "false"
    problems = "".join(f"{sink}: {text}\n" for sink, text in figures.get("problems", {}).items())
    return render(list(cells), [list(cells.values())]) + problems

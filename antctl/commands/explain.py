"""``antctl explain SRC DST:PORT``: whether policies let a connection pass, and why."""

from __future__ import annotations

from typing import Any

import click

from antctl.cli import leaf
from antctl.commands import Spec
from antctl.errors import CommandError
from antctl.mode import Mode
from antctl.output import write
from antctl.session import Session

TEXT = """Print whether policies let a connection pass, which rules were asked, and which one decides

SRC and DST are Pods, Deployments, Services, Nodes ([KIND/][NAMESPACE/]NAME), addresses or domain names;
a machine outside of the cluster is externalnode/NAMESPACE/NAME.
The port is a number or a name, with /udp, /sctp or /icmp behind it for another protocol than TCP."""


def build(spec: Spec, mode: Mode) -> click.Command:
    return leaf(spec, mode, run, argument="SRC DST:PORT", text=TEXT)


def run(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    from antctl.explain import flows, printing, question

    if len(names) != 2:
        raise CommandError("explain needs two ends: antctl explain SRC DST:PORT")
    source, target, spec = question.read(session, *names)
    review = question.ask(session, spec)
    status = review["status"]
    found = {
        "egress": flows.enforcing(session, "Out", status["egress"], source.review.get("pod")),
        "ingress": flows.enforcing(session, "In", status["ingress"], target.review.get("pod")),
    }
    notes = source.notes + target.notes

    def table(answer: dict[str, Any]) -> str:
        ends = {"egress": _text(source.review), "ingress": _text(target.review)}
        for direction, address in ends.items():
            if entity := status[direction].get("externalEntity"):
                ends[direction] = f"{entity} ({address})"
        port = f" port {target.port}" if target.port is not None else ", any port"
        title = f"{ends['egress']} → {ends['ingress']}, {spec['protocol']}{port}"
        return printing.lines(title, answer, ends, found, notes)

    if form == "table":
        return table(review)
    for direction, each in found.items():
        status[direction] |= each.document()
    return write({**review, "notes": notes} if notes else review, form, table)


def _text(end: dict[str, Any]) -> str:
    if pod := end.get("pod"):
        return f"{pod['namespace']}/{pod['name']}"
    return f"Node {end['node']}" if "node" in end else str(end.get("ip") or end.get("fqdn"))

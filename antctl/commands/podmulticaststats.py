"""``antctl get podmulticaststats``: the multicast packets that the Node's Pods have received and sent."""

from __future__ import annotations

import click

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import leaf
from antctl.cli.registry import Spec
from antctl.output import decode, write
from antctl.output.table import render

COLUMNS = {"NAMESPACE": "podNamespace", "NAME": "name", "INBOUND": "inbound", "OUTBOUND": "outbound"}


def build(spec: Spec, mode: Mode) -> click.Command:
    options = [
        click.Option(["-n", "--namespace"], default="", metavar="NAME", help="only Pods of this Namespace")
    ]
    return leaf(spec, mode, run, options=options, argument="name")


def run(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    query = {**flags, **({"name": names[0]} if names else {})}
    return write(decode(session.get("/podmulticaststats", query)) or [], form, table)


def table(pods: list[dict[str, str]]) -> str:
    rows = [tuple(pod.get(key, "") for key in COLUMNS.values()) for pod in pods]
    return render(tuple(COLUMNS), rows, sort=True) if rows else "\n"

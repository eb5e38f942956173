"""``antctl get serviceexternalip``: the addresses of Services, and which node answers for each."""

from __future__ import annotations

from typing import Any

import click

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import all_namespaces_option, leaf
from antctl.cli.registry import Spec
from antctl.output import decode, write
from antctl.output.table import render

COLUMNS = {
    "NAMESPACE": "namespace",
    "NAME": "serviceName",
    "EXTERNAL-IP-POOL": "externalIPPool",
    "EXTERNAL-IP": "externalIP",
    "ASSIGNED-NODE": "assignedNode",
}


def build(spec: Spec, mode: Mode) -> click.Command:
    options = [
        click.Option(
            ["-n", "--namespace"], default="", metavar="NAME", help="only Services of this Namespace"
        )
    ]
    return leaf(spec, mode, run, options=[*options, all_namespaces_option()], argument="name")


def run(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    query = {**flags, **({"name": names[0]} if names else {})}
    return write(decode(session.get("/serviceexternalip", query)), form, table)


def table(services: list[dict[str, Any]] | None) -> str:
    if not services:
        return "\n"
    rows = [tuple(service.get(key, "") for key in COLUMNS.values()) for service in services]
    return render(tuple(COLUMNS), rows, sort=True)

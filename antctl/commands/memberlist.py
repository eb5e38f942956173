"""``antctl get memberlist``: which nodes the agents take to be alive."""

from __future__ import annotations

from typing import Any

import click

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import leaf
from antctl.cli.registry import Spec
from antctl.output import decode, write
from antctl.output.table import render

HEADER = ("NODE", "IP", "STATUS")


def build(spec: Spec, mode: Mode) -> click.Command:
    return leaf(spec, mode, run)


def run(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    return write(decode(session.get("/memberlist", flags)) or [], form, table)


def table(members: list[dict[str, Any]]) -> str:
    if not members:
        return "\n"
    rows = [tuple(member.get(key, "") for key in ("nodeName", "ip", "status")) for member in members]
    return render(HEADER, rows, sort=True)

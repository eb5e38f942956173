"""``antctl get fqdncache``: the addresses of domain names that policies on the node select."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

import click

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import leaf
from antctl.cli.registry import Spec
from antctl.output import decode, write
from antctl.output.table import render

HEADER = ("FQDN", "ADDRESS", "EXPIRATION TIME")


def build(spec: Spec, mode: Mode) -> click.Command:
    options = [
        click.Option(
            ["-d", "--domain"], default="", metavar="PATTERN", help="only matching names; `*` is a wildcard"
        )
    ]
    return leaf(spec, mode, run, options=options)


def run(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    return write(decode(session.get("/fqdncache", flags)) or [], form, table)


def table(entries: list[dict[str, Any]]) -> str:
    if not entries:
        return "\n"
    return render(HEADER, [_row(entry) for entry in entries], sort=True)


def _row(entry: dict[str, Any]) -> tuple[str, ...]:
    end = datetime.fromisoformat(entry.get("expirationTime", "0001-01-01T00:00:00Z")).astimezone(UTC)
    return entry.get("fqdnName", ""), entry.get("ipAddress", ""), f"{end:%Y-%m-%d %H:%M:%S} +0000 UTC"

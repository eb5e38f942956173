"""``antctl get networkpolicystats``: what policies have let through and stopped."""

from __future__ import annotations

from typing import Any

import click

from antctl.api import statistics
from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import all_namespaces_option, leaf
from antctl.cli.registry import Spec
from antctl.output import decode, write
from antctl.output.table import render

HEADER = ("TYPE", "NAMESPACE", "NAME", "RULE", "SESSIONS", "PACKETS", "BYTES")


def build(spec: Spec, mode: Mode) -> click.Command:
    namespace = click.Option(
        ["-n", "--namespace"], default="", metavar="NAME", help="only the policies of this Namespace"
    )
    return leaf(spec, mode, run, options=[] if mode.in_pod else [namespace, all_namespaces_option()])


def run(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    if not session.mode.in_pod:
        return write(statistics.read(session, flags.get("namespace", "")), form, table)
    return write(decode(session.get("/networkpolicystats", flags)) or [], form, table)


def table(entries: list[dict[str, Any]]) -> str:
    if not entries:
        return "\n"
    header = (*HEADER, "STAGED") if any("staged" in entry for entry in entries) else HEADER
    return render(header, [tuple(str(entry.get(word.lower(), "")) for word in header) for entry in entries])

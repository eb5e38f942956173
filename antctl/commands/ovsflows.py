"""``antctl get ovsflows``: the flows and groups of the node's bridge, all or those of one object."""

from __future__ import annotations

from typing import Any

import click

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import leaf
from antctl.cli.registry import Spec
from antctl.commands.networkpolicy import TYPES
from antctl.errors import CommandError
from antctl.output import decode, write
from antctl.output.table import render


def build(spec: Spec, mode: Mode) -> click.Command:
    options = [
        click.Option(
            ["-n", "--namespace"],
            default="",
            metavar="NAME",
            help="the Namespace of the Pod, Service or policy",
        ),
        click.Option(["-p", "--pod"], default="", metavar="NAME", help="only the flows of this local Pod"),
        click.Option(
            ["-S", "--service"], default="", metavar="NAME", help="only the flows and groups of this Service"
        ),
        click.Option(
            ["-N", "--networkpolicy"], default="", metavar="NAME", help="only the flows of this policy"
        ),
        click.Option(
            ["--type"], default="", metavar="TYPE", help="with -N, the policy's type: " + ", ".join(TYPES)
        ),
        click.Option(
            ["--rule"],
            default="",
            metavar="RULE",
            help="with -N, only the flows of this rule: a name, or a position such as `ingress[0]`",
        ),
        click.Option(
            ["-T", "--table"], default="", metavar="TABLE,...", help="only these tables, by name or number"
        ),
        click.Option(["--table-names-only"], is_flag=True, help="print only the names of the tables"),
        click.Option(
            ["-G", "--groups"], default="", metavar="ID,...", help="print these OpenFlow groups, or `all`"
        ),
    ]
    return leaf(spec, mode, run, options=options)


def run(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    if flags.get("type") and flags["type"] not in TYPES:
        raise CommandError(f"unsupported value {flags['type']} for flag type")
    flows = decode(session.get("/ovsflows", flags)) or []
    return write(flows, form, table)


def table(flows: list[dict[str, Any]]) -> str:
    if not flows:
        return "\n"
    return render(("",), [(flow.get("flow", ""),) for flow in flows])

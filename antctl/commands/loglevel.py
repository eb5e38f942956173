"""``antctl log-level [N]``: show or set how much the process in this Pod logs."""

from __future__ import annotations

import click

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import leaf
from antctl.cli.registry import Spec
from antctl.output import decode, write


def build(spec: Spec, mode: Mode) -> click.Command:
    return leaf(
        spec,
        mode,
        run,
        argument="level",
        output="yaml",
        text="Show or set the log verbosity of this Pod's component, until it restarts. The level is 0 "
        "or higher; 4 is for debugging.",
    )


def run(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    body = session.get("/loglevel", {"level": names[0]} if names else None)
    if not body.strip():
        return ""
    return write(decode(body), form, lambda value: f"{value}\n")

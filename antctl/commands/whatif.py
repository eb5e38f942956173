"""``antctl what-if``: which connections among pods a change would open or close."""

from __future__ import annotations

import sys
from typing import Any

import click

from antctl.cli import FORMATS, global_options, session_of
from antctl.commands import Spec
from antctl.errors import CommandError
from antctl.mode import Mode
from antctl.output import write
from antctl.session import Session

DIFFERENT = 2  # exit status
TEXT = """Print which connections a change would open or close

Those between the Pods of today, on the ports that they declare, are looked at. The exit status is 0 where
nothing changes, 2 where something does, and 1 where that cannot be told."""


def build(spec: Spec, mode: Mode) -> click.Command:
    def invoke(**values: Any) -> None:
        session = session_of(mode, values)
        if not (values["filename"] or values["delete"] or values["label"] or values["enforce"]):
            raise CommandError(
                "what changes? Say -f FILE, --delete KIND/NAME or --label POD KEY=VALUE, or --enforce all"
            )
        text, different = run(session, **values)
        click.echo(text, nl=False)
        if different:
            raise click.exceptions.Exit(DIFFERENT)

    params: list[click.Parameter] = [
        click.Option(
            ["-f", "--filename"], multiple=True, metavar="PATH", help="manifests to apply; -: stdin"
        ),
        click.Option(["--delete"], multiple=True, metavar="KIND/[NS/]NAME", help="an object that goes"),
        click.Option(["--enforce"], multiple=True, metavar="KIND/[NS/]NAME", help="a staged policy, or: all"),
        click.Option(
            ["--label"],
            multiple=True,
            nargs=2,
            metavar="POD KEY=VALUE",
            help="a label; KEY- removes it",
        ),
        click.Option(
            ["--from", "origin"], multiple=True, metavar="PATH", help="manifests in the place of the cluster"
        ),
        click.Option(["-o", "--output"], default="table", metavar="FORMAT", help="|".join(FORMATS)),
        *global_options(),
    ]
    settings = {"help_option_names": ["-h", "--help"]}
    return click.Command(
        spec.name, callback=invoke, params=params, help=TEXT, short_help=spec.help, context_settings=settings
    )


def run(
    session: Session,
    filename: tuple[str, ...],
    delete: tuple[str, ...],
    label: tuple[tuple[str, str], ...],
    enforce: tuple[str, ...],
    origin: tuple[str, ...],
    output: str,
) -> tuple[str, bool]:
    """What is printed, and whether anything changes."""
    from antctl.whatif import printing, state
    from antctl.whatif.change import changed
    from computation.reachability.comparing import State, compare

    now = state.of_files(*origin) if origin else state.of_cluster(session)
    then = changed(now, filename, delete, label, offline=bool(origin), enforced=enforce)
    before, after = State(now.graph()), State(then.graph())
    ports = now.ports()
    found = [(each, printing.reason(each, before, after)) for each in compare(before, after, ports)]
    notes = list(dict.fromkeys(now.notes + then.notes))
    if output == "table":
        for note in notes:
            print(f"({note})", file=sys.stderr)
    text = write(
        printing.document(found, len(ports), notes), output, lambda _: printing.table(found, len(ports))
    )
    return text, bool(found)

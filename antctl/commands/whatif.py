"""``antctl what-if``: which connections a change would open or close."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import Any

import click

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import FORMATS, global_options, output_option, session_of
from antctl.cli.registry import Spec
from antctl.commands import reading
from antctl.errors import CommandError
from antctl.output import write

DIFFERENT = 2  # exit status
TEXT = """Print which connections a change would open or close

Manifests are read as `kubectl apply` reads them, and all allowed connections are compared. The exit status
is 0 if nothing changes, 2 if something does, and 1 if the answer is not known."""


def build(spec: Spec, mode: Mode) -> click.Command:
    def invoke(words: tuple[str, ...], **values: Any) -> None:
        if words:
            flags = " ".join(f"-f {shlex.quote(word)}" for word in (*values["filename"], *words))
            raise CommandError(f"name each manifest with -f: antctl what-if {flags}")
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
            ["-f", "--filename"],
            multiple=True,
            metavar="PATH",
            help="manifests to apply: a file, a folder, or `-` for stdin",
        ),
        click.Option(
            ["--delete"],
            multiple=True,
            metavar="KIND/[NS/]NAME",
            help="an object to delete; KIND is networkpolicy, acnp, annp, cnp, anp, namespace or another "
            "kind",
        ),
        click.Option(
            ["--enforce"],
            multiple=True,
            metavar="KIND/[NS/]NAME",
            help="a staged policy to enforce, or `all`",
        ),
        click.Option(
            ["--label"],
            multiple=True,
            nargs=2,
            metavar="POD KEY=VALUE",
            help="a label to set on a Pod; `KEY-` removes it",
        ),
        click.Option(
            ["--from", "origin"],
            multiple=True,
            metavar="PATH",
            help="use these manifests instead of the cluster, as if kubectl had applied them",
        ),
        click.Option(
            ["-n", "--namespace"],
            default="",
            metavar="NAME",
            help="the Namespace of names without one; default: that of the kubeconfig's context",
        ),
        click.Option(
            ["--replace"],
            is_flag=True,
            help="replace stored objects instead of merging, like `kubectl replace`",
        ),
        click.Option(["--prune"], is_flag=True, help="delete objects of --from that -f lacks"),
        click.Option(
            ["--pods-only"],
            is_flag=True,
            help="report only TCP, UDP and SCTP between known Pods; a note counts the other changes",
        ),
        *reading.options(),
        output_option(FORMATS),
        *global_options(),
        click.Argument(["words"], nargs=-1, metavar=""),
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
    namespace: str = "",
    replace: bool = False,
    pods_only: bool = False,
    prune: bool = False,
    **options: Sequence[str],
) -> tuple[str, bool]:
    """Preview a change. Return the text to print, and whether any connection opens or closes."""
    from antctl.repository import unknowns
    from antctl.whatif import printing
    from antctl.whatif.preview import Request, evaluate

    request = Request(filename, delete, label, enforce, origin, namespace, replace, pods_only, prune)
    found, notes, doubts, is_reliable = evaluate(session, request, reading.settings(**options))
    reading.print_notes(notes if output == "table" else ())
    document = printing.changes_document(found.changes, found.pods, notes) | unknowns.document(doubts)
    text = write(document, output, lambda _: printing.changes_table(found.changes, found.pods))
    reading.check(text, is_reliable, doubts)
    return text, bool(found.changes)

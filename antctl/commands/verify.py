"""``antctl verify``: check that policies allow and deny the expected connections."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import click

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import global_options, output_option, session_of
from antctl.cli.registry import Spec
from antctl.commands import reading
from antctl.errors import CommandError
from antctl.output import write

FORMATS = ("table", "json", "yaml", "junit")
TEXT = """Check that policies allow and deny the expected connections

The exit status is 0 if all expectations hold, 2 if one fails, and 1 if the answer is not known.
A file of expectations looks like this:

\b
  expect:
  - {from: shop/web, to: "shop/db:5432", verdict: allow}
  - {from: {except: "shop/{app=web}"}, to: shop/db, verdict: deny}"""


def build(spec: Spec, mode: Mode) -> click.Command:
    def invoke(words: tuple[str, ...], **values: Any) -> None:
        if words or not values["filename"]:
            raise CommandError("name each file of expectations with -f: antctl verify -f FILE [--from PATH]")
        if values["output"] not in FORMATS:
            raise CommandError(f"unknown output format {values['output']!r}: use {', '.join(FORMATS)}")
        session = session_of(mode, values)
        raise click.exceptions.Exit(run(session, **values))

    params: list[click.Parameter] = [
        click.Option(
            ["-f", "--filename"],
            multiple=True,
            metavar="FILE",
            help="a file of expectations, or `-` for stdin; required",
        ),
        click.Option(
            ["--from", "origin"],
            multiple=True,
            metavar="PATH",
            help="read these manifests instead of the cluster",
        ),
        click.Option(
            ["-n", "--namespace"],
            default="",
            metavar="NAME",
            help="the Namespace of names without one; default: that of the kubeconfig's context",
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
    origin: tuple[str, ...],
    namespace: str,
    output: str,
    **options: Sequence[str],
) -> int:
    """Print the results, and return the exit status. Raises CommandError."""
    from antctl.repository import cluster, state, unknowns
    from antctl.verify import checking, expectations, printing
    from antctl.verify.results import FAILED, UNKNOWN

    namespace = namespace or state.default_namespace(session, offline=bool(origin))
    suites = [expectations.read(each, namespace) for each in filename]
    try:
        objects = state.load(session, origin, namespace, reading.settings(**options))
    except cluster.Forbidden as error:
        raise CommandError(
            f"{error}; verify must read the Pods and policies of all Namespaces: "
            "ask for that access, or check your manifests with --from"
        ) from None
    doubts: dict[object, unknowns.Unknown] = {}
    results = [result for each in suites for result in checking.check(objects, each, namespace, doubts)]
    notes, listed = list(dict.fromkeys(objects.notes)), list(doubts.values())
    reading.print_notes(notes if output in ("table", "junit") else ())
    if output == "junit":
        text = printing.junit(results)
    else:
        document = printing.document(results, notes) | unknowns.document(listed)
        text = write(document, output, lambda _: printing.table(results))
    statuses = {each.status for each in results}
    reading.check(text, FAILED in statuses, listed)
    click.echo(text, nl=False)
    return 2 if FAILED in statuses else 1 if UNKNOWN in statuses else 0

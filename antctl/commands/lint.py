"""``antctl lint``: find mistakes in the policies of a cluster or of manifests."""

from __future__ import annotations

import shlex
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
from runtime.text import abbreviate

FINDINGS = 2  # exit status
FORMATS = ("table", "json", "yaml", "sarif")
TEXT = """Find mistakes in network policies

Reports dead rules, redundant policies, selectors that match nothing, conflicts of equal priority, wrong or
empty ports, and blocked DNS and Services. The exit status is 0 without findings, 2 with findings, and 1 if
the answer is not known."""


def build(spec: Spec, mode: Mode) -> click.Command:
    def invoke(words: tuple[str, ...], **values: Any) -> None:
        if words:
            flags = " ".join(f"--from {shlex.quote(word)}" for word in (*values["origin"], *words))
            raise CommandError(f"name each manifest with --from: antctl lint {flags}")
        session = session_of(mode, values)
        if run(session, **values):
            raise click.exceptions.Exit(FINDINGS)

    params: list[click.Parameter] = [
        click.Option(
            ["--from", "origin"],
            multiple=True,
            metavar="PATH",
            help="read these manifests instead of the cluster; `-` is stdin",
        ),
        click.Option(
            ["-n", "--namespace"],
            default="",
            metavar="NAME",
            help="report only on this Namespace; with --from, the Namespace of manifests without one",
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
    session: Session, origin: tuple[str, ...], namespace: str, output: str, **options: Sequence[str]
) -> int:
    """Print the report, and return the number of findings. Raises CommandError."""
    from antctl.lint import printing
    from antctl.lint.report import report
    from antctl.output.text import to_json
    from antctl.repository import cluster, state, unknowns

    if output not in FORMATS:
        raise CommandError(f"unsupported format type: {output}; use one of {', '.join(FORMATS)}")
    try:
        objects = state.load(session, origin, namespace, reading.settings(**options))
        found = report(objects, "" if origin else namespace)
    except cluster.Forbidden as error:
        raise CommandError(
            f"{error}; nothing was checked, because lint needs to read the whole cluster: "
            "ask for that right, or lint your manifests with --from PATH"
        ) from None
    doubts = [each for each in objects.unknowns if each.hides is unknowns.Hides.ANYTHING]
    if creators := [each.subject for each in objects.unknowns if each.hides is unknowns.Hides.PODS]:
        found.warnings.append(
            f"the Pods that these objects may create were not checked: {abbreviate(creators)}"
        )
    reading.print_notes(found.warnings if output == "table" else ())
    if output == "sarif":
        found.warnings.extend(each.sentence for each in doubts)
        text = to_json(printing.sarif(found))
    else:
        document = printing.document(found) | unknowns.document(doubts)
        text = write(document, output, lambda _: printing.text(found))
    reading.check(text, bool(found.findings), doubts)
    click.echo(text, nl=False)
    return found.findings

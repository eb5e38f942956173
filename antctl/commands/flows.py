"""``antctl flows``: who talked to whom."""

from __future__ import annotations

import math
from typing import Any

import click

from antctl.cli import duration, global_options, session_of
from antctl.commands import Spec
from antctl.errors import CommandError
from antctl.mode import Mode

FORMATS = ("text", "json", "csv")
TEXT = """Print who talked to whom, and what policies did about it

An END is [NAMESPACE/]POD (a * at the end stands for any rest), an address, a CIDR, or the word outside; for
--to also service/NAMESPACE/NAME.

\b
  antctl flows -f -n shop
  antctl flows --denied --policy shop/db --since 1h
  antctl flows -n shop --to outside --top bytes
  antctl flows -n shop --suggest-policy"""


def build(spec: Spec, mode: Mode) -> click.Command:
    def invoke(output: str, follow: bool, suggest_policy: bool, audit: bool, **values: Any) -> None:
        from antctl.flows import asking
        from apis.flow.query import FlowQuery

        session = session_of(mode, values)
        if values.pop("all_namespaces"):
            values["namespace"] = None
        try:
            values["since"] = math.ceil(duration(values["since"], "--since"))
        except CommandError as error:
            raise CommandError(f"{error}: write it as 90s, 10m or 24h") from None
        query = FlowQuery(**{key: value for key, value in values.items() if value is not None})
        if query.denied and query.allowed:
            raise CommandError("no flow is both --denied and --allowed: leave both out to see all")
        if suggest_policy:
            if not query.namespace:
                raise CommandError("--suggest-policy writes policies for one Namespace: say --namespace")
            if follow or output or query != FlowQuery(namespace=query.namespace, since=query.since):
                raise CommandError(
                    "--suggest-policy prints YAML, from all flows of the Namespace: "
                    "it goes with --since and --audit only"
                )
            from antctl.flows.suggestion import suggest

            click.echo(suggest(session, query, audit), nl=False)
        elif audit:
            raise CommandError("--audit is about the policies of --suggest-policy: say both")
        elif output not in ("", *FORMATS):
            raise CommandError(f"unsupported format type: {output}: flows come as {', '.join(FORMATS)}")
        elif follow and query.top:
            raise CommandError("--top sums up the past and cannot be followed: leave out --top or --follow")
        else:
            asking.show(session, query, output or "text", follow)

    params: list[click.Parameter] = [
        click.Option(["-f", "--follow"], is_flag=True, help="go on with flows as they come"),
        click.Option(["-n", "--namespace"], metavar="NAME", help="of either end"),
        click.Option(["-A", "--all-namespaces"], is_flag=True, help="the default"),
        click.Option(["--from", "source"], metavar="END", help="who opened the connection"),
        click.Option(["--to", "destination"], metavar="END", help="to whom"),
        click.Option(["--denied"], is_flag=True, help="only what policies stopped"),
        click.Option(["--allowed"], is_flag=True, help="only what they did not stop"),
        click.Option(["--policy"], metavar="[KIND:][NS/]NAME", help="what this policy decided"),
        click.Option(["--egress"], metavar="NAME", help="what left through this Egress"),
        click.Option(["--since"], default="0", metavar="DURATION", help="such as 10m; else all that is kept"),
        click.Option(["--top"], metavar="WHAT", help="sums, by bytes, packets or connections"),
        click.Option(["--limit"], type=int, metavar="N", help="at most so many: 100, up to 10000"),
        click.Option(["--suggest-policy"], is_flag=True, help="NetworkPolicies that allow what was seen"),
        click.Option(["--audit"], is_flag=True, help="suggest them staged: they drop nothing"),
        click.Option(["-o", "--output"], default="", metavar="FORMAT", help="|".join(FORMATS)),
        *global_options(),
    ]
    settings = {"help_option_names": ["-h", "--help"]}
    return click.Command(
        spec.name, callback=invoke, params=params, help=TEXT, short_help=spec.help, context_settings=settings
    )

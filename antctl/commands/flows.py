"""``antctl flows``: show the connections that the flow aggregator has recorded."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

import click

from antctl.cli import duration, global_options, session_of
from antctl.commands import Spec
from antctl.errors import CommandError
from antctl.mode import Mode
from antctl.session import Session

if TYPE_CHECKING:
    from apis.flow.query import FlowQuery

FORMATS = ("text", "json", "csv")
TEXT = """Print who talked to whom, and what policies did about it

SRC and DST:PORT are written as for `antctl explain`. An END is [NAMESPACE/]POD (a * at the end matches any
rest), workload/NAMESPACE/NAME, an address, a CIDR, or outside; for --to also service/NAMESPACE/NAME or a
domain name such as '*.example.com'.

\b
  antctl flows -f -n shop
  antctl flows -n shop deploy/web svc/db:5432
  antctl flows -l app=web --exclude dns --sum
  antctl flows --would-drop --sum --since 1d
  antctl flows --denied --policy shop/db --since 1h
  antctl flows -n shop --to outside --top bytes
  antctl flows -n shop --suggest-policy --audit"""


def build(spec: Spec, mode: Mode) -> click.Command:
    def invoke(output: str, follow: bool, suggest_policy: bool, **values: Any) -> None:
        from antctl.flows import query as asking
        from apis.flow.query import FlowQuery

        session = session_of(mode, values)
        everywhere, would_drop = values.pop("all_namespaces"), values.pop("would_drop")
        options = {key: values.pop(key) for key in ("audit", "fqdn", "include_would_drop")}
        if everywhere:
            values["namespace"] = None
        query = _query(session, **values)
        if query.denied and would_drop:
            raise CommandError("--would-drop selects allowed flows: leave out --denied")
        if query.denied and query.allowed:
            raise CommandError("no flow is both --denied and --allowed: leave both out to see all")
        if suggest_policy:
            query = query if everywhere else asking.permitted(session, query)
            if not query.namespace:
                raise CommandError("--suggest-policy writes policies for one Namespace: say --namespace")
            if (
                follow
                or output
                or would_drop
                or query != FlowQuery(namespace=query.namespace, since=query.since)
            ):
                raise CommandError(
                    "--suggest-policy prints YAML, from all flows of the Namespace: "
                    "it goes with --since, --audit, --fqdn and --include-would-drop only"
                )
            from antctl.flows.suggestion import suggest

            click.echo(suggest(session, query, **options), nl=False)
        elif flags := [key.replace("_", "-") for key, value in options.items() if value]:
            raise CommandError(f"--{flags[0]} applies to suggested policies: add --suggest-policy")
        elif output not in ("", *FORMATS):
            raise CommandError(f"unsupported format type: {output}: flows come as {', '.join(FORMATS)}")
        elif follow and query.top:
            raise CommandError("sums cannot be followed: leave out --follow, or --sum and --top")
        else:
            query = query if everywhere else asking.permitted(session, query)
            asking.show(session, query, output or "text", follow, would_drop)

    params: list[click.Parameter] = [
        click.Option(["-f", "--follow"], is_flag=True, help="go on with flows as they come"),
        click.Option(["-n", "--namespace"], metavar="NAME", help="of either end"),
        click.Option(["-A", "--all-namespaces"], is_flag=True, help="the default, if you may"),
        click.Option(["--from", "source"], metavar="END", help="who opened the connection"),
        click.Option(["--to", "destination"], metavar="END", help="to whom"),
        click.Option(["--port"], multiple=True, metavar="PORT", help="such as 80, 8000-8080 or 53/udp"),
        click.Option(["--protocol"], multiple=True, metavar="NAME", help="tcp, udp, sctp, icmp or a number"),
        click.Option(
            ["-l", "--selector", "--label", "labels"], multiple=True, metavar="LABELS", help="of either Pod"
        ),
        click.Option(["--exclude"], multiple=True, metavar="WHAT", help="dns, a port, a protocol or an END"),
        click.Option(["--would-drop"], is_flag=True, help="only what staged policies would drop"),
        click.Option(["--sum", "summed"], is_flag=True, help="one line for repeated connections"),
        click.Option(["--denied"], is_flag=True, help="only what policies stopped"),
        click.Option(["--allowed"], is_flag=True, help="only what they did not stop"),
        click.Option(["--policy"], metavar="[KIND:][NS/]NAME", help="what this policy decided"),
        click.Option(["--egress"], metavar="NAME", help="what left through this Egress"),
        click.Option(["--since"], default="0", metavar="DURATION", help="such as 10m; else all that is kept"),
        click.Option(["--top"], metavar="WHAT", help="sums, by bytes, packets or connections"),
        click.Option(["--limit"], type=int, metavar="N", help="at most so many: 100, up to 10000"),
        click.Option(["--suggest-policy"], is_flag=True, help="NetworkPolicies that allow what was seen"),
        click.Option(["--audit"], is_flag=True, help="suggest them staged: they drop nothing"),
        click.Option(["--fqdn"], is_flag=True, help="suggest domain names instead of addresses"),
        click.Option(["--include-would-drop"], is_flag=True, help="also suggest what policies would drop"),
        click.Option(["-o", "--output"], default="", metavar="FORMAT", help="|".join(FORMATS)),
        *global_options(),
        click.Argument(["words"], nargs=-1, metavar="[SRC DST:PORT]"),
    ]
    settings = {"help_option_names": ["-h", "--help"]}
    return click.Command(
        spec.name, callback=invoke, params=params, help=TEXT, short_help=spec.help, context_settings=settings
    )


def _query(session: Session, words: tuple[str, ...], since: str, summed: bool, **values: Any) -> FlowQuery:
    from antctl.flows.arguments import with_connection, with_port
    from apis.flow.query import FlowQuery

    try:
        values["since"] = math.ceil(duration(since, "--since"))
    except CommandError as error:
        raise CommandError(f"{error}: write it as 90s, 10m, 2h or 1d") from None
    for key in ("port", "protocol", "labels", "exclude"):
        values[key] = ",".join(values[key])
    if summed:
        values["top"] = values["top"] or "connections"
    query = FlowQuery(**{key: value for key, value in values.items() if value is not None})
    if not words:
        return with_port(query)
    if len(words) != 2 or query.source or query.destination:
        raise CommandError("name the connection either as SRC DST:PORT or with --from and --to")
    return with_connection(query, words[0], words[1], query.namespace or session.context_namespace())

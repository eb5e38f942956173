"""``antctl flows``: show the connections that the flow aggregator has recorded."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

import click

from antctl.api.durations import duration
from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import global_options, session_of
from antctl.cli.registry import Spec
from antctl.errors import CommandError

if TYPE_CHECKING:
    from apis.flow.query import FlowQuery

FORMATS = ("text", "json", "csv")
TEXT = """Print recorded connections and their policy verdicts

SRC and DST:PORT are written as for `antctl explain`. An END is [NAMESPACE/]POD, a prefix such as
`shop/web-*`, workload/NAMESPACE/NAME, an address or CIDR (also of an Egress), or `outside` (anything but a
Pod). A Pod without a Namespace is in that of -n, or else in any. --to also takes service/NAMESPACE/NAME, or a
domain name such as `*.example.com`.

Lists are separated by commas, and take up to 32 values."""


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
        click.Option(["-f", "--follow"], is_flag=True, help="keep printing new flows"),
        click.Option(
            ["-n", "--namespace"],
            metavar="NAME",
            help="only flows from or to this Namespace; default: all, or the context's Namespace if you "
            "may not read all",
        ),
        click.Option(
            ["-A", "--all-namespaces"],
            is_flag=True,
            help="read all Namespaces, and fail if that is forbidden",
        ),
        click.Option(["--from", "source"], metavar="END", help="only flows from this source"),
        click.Option(["--to", "destination"], metavar="END", help="only flows to this destination"),
        click.Option(
            ["--port"],
            multiple=True,
            metavar="PORT",
            help="only these ports of the destination or its Service, such as `80,8000-8080,53/udp`",
        ),
        click.Option(
            ["--protocol"],
            multiple=True,
            metavar="NAME",
            help="only these protocols: tcp, udp, sctp, icmp or a number",
        ),
        click.Option(
            ["-l", "--selector", "--label", "labels"],
            multiple=True,
            metavar="LABELS",
            help="only flows in which either Pod matched this label selector; needs the aggregator's "
            "`recordContents.podLabels`",
        ),
        click.Option(
            ["--exclude"],
            multiple=True,
            metavar="WHAT",
            help="omit `dns` (port 53), a port, a protocol, or an END on either side",
        ),
        click.Option(
            ["--would-drop"],
            is_flag=True,
            help="only flows that staged policies would drop, among 10,000 records or sums",
        ),
        click.Option(["--sum", "summed"], is_flag=True, help="print repeated connections as one line"),
        click.Option(["--denied"], is_flag=True, help="only flows that policies denied"),
        click.Option(
            ["--allowed"], is_flag=True, help="only flows that were not denied, including unconfirmed ones"
        ),
        click.Option(
            ["--outcome"],
            multiple=True,
            metavar="NAME",
            help="only these outcomes: answered, refused, unanswered, connecting or unknown",
        ),
        click.Option(
            ["--policy"],
            metavar="[KIND:][NS/]NAME",
            help="only flows that this policy allowed or denied; write KIND as the output does",
        ),
        click.Option(["--egress"], metavar="NAME", help="only flows through this Egress"),
        click.Option(
            ["--since"],
            default="0",
            metavar="DURATION",
            help="only records that the aggregator received within this time; 0 means all",
        ),
        click.Option(
            ["--top"],
            metavar="WHAT",
            help="print sums, largest first, by `bytes`, `packets` or `connections`",
        ),
        click.Option(
            ["--limit"], type=int, metavar="N", help="print the newest N records, at most 10000; default: 100"
        ),
        click.Option(
            ["--suggest-policy"],
            is_flag=True,
            help="print NetworkPolicies that allow the Namespace's recorded flows",
        ),
        click.Option(["--audit"], is_flag=True, help="suggest staged policies, which drop nothing"),
        click.Option(["--fqdn"], is_flag=True, help="suggest domain names instead of addresses"),
        click.Option(
            ["--include-would-drop"],
            is_flag=True,
            help="also suggest rules for flows that existing policies would drop",
        ),
        click.Option(
            ["-o", "--output"],
            default="",
            metavar="FORMAT",
            help=f"output format: {', '.join(FORMATS)}; default: text",
        ),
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
    for key in ("port", "protocol", "labels", "exclude", "outcome"):
        values[key] = ",".join(values[key])
    if summed:
        values["top"] = values["top"] or "connections"
    query = FlowQuery(**{key: value for key, value in values.items() if value is not None})
    if not words:
        return with_port(query)
    if len(words) != 2 or query.source or query.destination:
        raise CommandError("name the connection either as SRC DST:PORT or with --from and --to")
    return with_connection(query, words[0], words[1], query.namespace or session.context_namespace())

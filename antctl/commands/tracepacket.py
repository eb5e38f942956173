"""``antctl trace-packet``: what Open vSwitch on this node would do with a packet, table by table."""

from __future__ import annotations

import click

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import leaf
from antctl.cli.registry import Spec
from antctl.connections import arguments
from antctl.errors import CommandError
from antctl.output import decode

PEER = "an IP address, NAMESPACE/NAME of a Pod{}, or an OVS port"


def build(spec: Spec, mode: Mode) -> click.Command:
    options = [
        click.Option(["-S", "--source"], default="", help=PEER.format("")),
        click.Option(["-D", "--destination"], default="", help=PEER.format(" or Service")),
        click.Option(
            ["-p", "--port"], default="", metavar="PORT", help="the input port: a local Pod, or an OVS port"
        ),
        click.Option(
            ["-f", "--flow"], default="", metavar="FIELDS", help="packet headers, such as `tcp,tcp_dst=80`"
        ),
        click.Option(
            ["-F", "--addressFamily"],
            default="",
            metavar="N",
            help="the IP family, 4 or 6; default: detected",
        ),
        arguments.namespace_option(),
    ]
    text = f"{spec.help}, without sending it. The output is always text.\n\n{arguments.HELP}"
    return leaf(spec, mode, run, options=options, argument=arguments.ARGUMENTS, output="yaml", text=text)


def run(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    """Return the trace as plain text, whatever output format is requested."""
    if flags.get("addressFamily", "4") not in ("4", "6"):
        raise CommandError(f"unsupported value {flags['addressFamily']} for flag addressFamily")
    query = arguments.to_flags(session, flags, names)
    del query["namespace"]
    if query.pop(arguments.SERVICE, None) is not None:  # the agent would prefer a Pod of the same name
        query["destination"] = f"service/{query['destination']}"
    return str(decode(session.get("/ovstracing", query))["result"])

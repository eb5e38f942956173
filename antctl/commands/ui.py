"""``antctl ui``: the cluster's network in a browser, with the rights of the user's kubeconfig."""

from __future__ import annotations

import os
from importlib.util import find_spec

import click

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import leaf
from antctl.cli.registry import Spec
from antctl.errors import CommandError
from runtime import extras

USUAL_PORT = 10380
MISSING = "antctl ui needs the extra 'ui', which is not installed"


def build(spec: Spec, mode: Mode) -> click.Command:
    options = [
        click.Option(
            ["-p", "--port"],
            default="",
            metavar="PORT",
            help=f"the port on 127.0.0.1, or 0 for any free one; default: {USUAL_PORT} if it is free",
        ),
        click.Option(
            ["-n", "--namespace"],
            default="",
            metavar="NS[,NS]",
            help="the Namespaces to show if you may not list all; default: that of the kubeconfig's context",
        ),
        click.Option(["--no-browser"], is_flag=True, help="print the URL without opening a browser"),
    ]
    return leaf(spec, mode, run, options=options, output=None)


def run(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    if names:
        raise CommandError(f'unknown command "{names[0]}" for "antctl ui"')
    port = flags.get("port", "0")
    if not (port.isascii() and port.isdecimal() and int(port) <= 65535):
        raise CommandError(f'invalid argument "{port}" for "-p, --port" flag: a port is 0 to 65535')
    if find_spec("nicegui") is None:
        raise CommandError(f"{MISSING}: {extras.remedy('ui')}")
    session.endpoint()  # report a bad kubeconfig before the slow imports
    # The libraries would send traces and storage where variables that are meant for other programs say.
    for name in [name for name in os.environ if name.startswith(("OTEL_", "NICEGUI_"))]:
        del os.environ[name]
    from antctl.ui import server

    namespaces = [name for name in flags.get("namespace", "").split(",") if name]
    with server.listen([int(port)] if "port" in flags else [USUAL_PORT, 0]) as listener:
        server.run(session, listener, namespaces, browser="no-browser" not in flags)
    return ""

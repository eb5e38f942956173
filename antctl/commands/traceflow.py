"""``antctl traceflow``: makes a Traceflow, waits for its end, prints what the nodes have seen, deletes it.

It goes through the Kubernetes API everywhere: in a Pod of Antrea with the rights of that Pod's account.
A user without cluster-wide rights gets a LocalTraceflow in the Namespace of the traced Pod.
"""

from __future__ import annotations

import random
import sys

import click

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import leaf
from antctl.cli.registry import Spec
from antctl.connections import arguments, peerclusters
from antctl.errors import CommandError, Forbidden
from antctl.traceflow.api import GRACE, LONGEST, OVER, TIMEOUT, TraceflowAPI
from antctl.traceflow.request import DROPPED, LIVE, local_spec, spec

LETTERS = "bcdfghjklmnpqrstvwxz2456789"  # of Kubernetes' random names


def build(command: Spec, mode: Mode) -> click.Command:
    options = [
        click.Option(
            ["-S", "--source"],
            default="",
            metavar="SRC",
            help="the source: [NAMESPACE/]POD, or with -L also an IP address",
        ),
        click.Option(
            ["-D", "--destination"],
            default="",
            metavar="DST",
            help="the destination: [NAMESPACE/]NAME of a Pod or else a Service, or an IP address",
        ),
        click.Option(
            ["-f", "--flow"],
            default="",
            metavar="FIELDS",
            help="packet headers, such as `tcp,tcp_dst=80`. It takes ipv6, tcp, udp and icmp (the default, "
            "except for Services), and values for tcp_src, tcp_dst, tcp_flags, udp_src and udp_dst. "
            "The default port is the Service's, or 80",
        ),
        click.Option(
            ["-L", f"--{LIVE}"],
            is_flag=True,
            help="trace the next new connection instead of an injected packet",
        ),
        click.Option([f"--{DROPPED}"], is_flag=True, help="with -L, trace only a dropped packet"),
        arguments.namespace_option(),
        peerclusters.option(),
        click.Option(
            ["--nowait"], is_flag=True, help="create the Traceflow, leave it in the cluster and print nothing"
        ),
    ]
    text = (
        f"{command.help}\n\n{arguments.HELP}\n\nThe trace times out after {TIMEOUT:.0f}s; -t sets up to 5m. "
        "The default output is a drawing in a terminal, and YAML in a pipe."
    )
    return leaf(
        command,
        mode,
        run,
        options=options,
        argument=arguments.ARGUMENTS,
        output="",
        formats=("yaml", "json", "drawing"),
        text=text,
    )


def run(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    from antctl.output.text import visible
    from antctl.traceflow import remote
    from antctl.traceflow.printing import DRAWING, check, printed

    seconds = session.timeout or TIMEOUT
    form = form or (DRAWING if sys.stdout.isatty() else "yaml")  # upstream's YAML for programs
    check(form)
    explicit_namespace = "namespace" in flags
    members = peerclusters.Members(session, flags)
    if len(names) == 2:
        names = [names[0], members.resolve(names[1], arguments.default_namespace(session, flags))]
    flags = arguments.to_flags(session, flags, names)
    if missing := _missing(flags, seconds):
        raise CommandError(missing)
    api = TraceflowAPI(session)
    name = _create(session, api, flags, int(seconds), explicit_namespace)
    if "nowait" in flags:
        return ""
    try:
        trace = api.wait(name, seconds + GRACE)
    finally:
        api.delete(name)
    if LIVE not in flags and trace.get("kind") == "Traceflow" and remote.leaves_cluster(trace):
        trace = remote.follow(members, trace, seconds)
    status, text = trace.get("status", {}), printed(trace, form)
    if status.get("phase") not in OVER or status.get("reason", "").startswith("Traceflow timeout"):
        raise CommandError("timeout waiting for Traceflow done", text)
    if status["phase"] == "Failed":
        raise CommandError(f"the Traceflow failed: {visible(status.get('reason', 'unknown reason'))}", text)
    return text


def _create(
    session: Session, api: TraceflowAPI, flags: dict[str, str], timeout: int, explicit_namespace: bool
) -> str:
    """Create a Traceflow, or a LocalTraceflow if that is forbidden, and return its name."""
    suffix = "" if "nowait" in flags else "-" + "".join(random.choices(LETTERS, k=8))
    try:
        name, desired = spec(flags, api.has_pod)
        api.create(name + suffix, desired | {"timeout": timeout})
    except Forbidden:
        if session.mode.in_pod:
            raise
        default = flags["namespace"] if explicit_namespace else flags.pop("namespace")
        namespace, name, desired = local_spec(flags, api.has_pod, default)
        api.create_local(namespace, name + suffix, desired | {"timeout": timeout})
    return name + suffix


def _missing(flags: dict[str, str], seconds: float) -> str:
    """Return upstream's error message for missing or invalid flags, or "" if they are valid."""
    if seconds > LONGEST:
        return "Timeout cannot be longer than 12 hours"
    if LIVE not in flags:
        for end in ("source", "destination"):
            if end not in flags:
                return f"Please provide {end}: antctl traceflow {arguments.ARGUMENTS}"
        if DROPPED in flags:
            return "--dropped-only works only with live-traffic Traceflow"
    return "" if {"source", "destination"} & flags.keys() else "One of source and destination must be a Pod"

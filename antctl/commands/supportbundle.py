"""``antctl supportbundle``: collect state and logs from the controller, the agents and the cluster."""

from __future__ import annotations

import os
import tempfile
import time
from contextlib import suppress
from pathlib import Path

import click

from antctl.api.durations import go_duration
from antctl.api.lookup import in_lab
from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import leaf
from antctl.cli.registry import Spec
from antctl.errors import CommandError

_HELP = """Collect logs and state from the controller and all agents

If you select Nodes, only their agents are included. NODE is a name or a pattern. In an Antrea Pod, the
command collects only that component's bundle."""


def build(spec: Spec, mode: Mode) -> click.Command:
    since = click.Option(
        ["--since"], default="", metavar="DURATION", help="only logs newer than this; default: all"
    )
    if mode.in_pod:
        return leaf(spec, mode, _in_the_pod, options=[since], output=None)
    options = [
        since,
        click.Option(
            ["-d", "--dir"],
            default="",
            metavar="DIR",
            help="the output directory; default: ./support-bundles_TIME",
        ),
        click.Option(["--controller-only"], is_flag=True, help="collect only the controller's bundle"),
        click.Option(
            ["-l", "--label-selector"],
            default="",
            metavar="LABELS",
            help="collect from the Nodes with these labels",
        ),
        click.Option(
            ["-f", "--node-list-file"],
            default="",
            metavar="FILE",
            help="collect from the Nodes in this file, one on each line",
        ),
        click.Option(["--insecure"], is_flag=True, help="do not verify the certificates of agents"),
    ]
    return leaf(spec, mode, _remote, options=options, argument="NODE...", output=None, text=_HELP)


def _in_the_pod(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    from antctl.supportbundle.source import Source

    if names:
        raise CommandError(f'unknown command "{names[0]}" for "antctl supportbundle"')
    component = session.mode.component
    stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    target = Path(tempfile.gettempdir(), f"bundle_{component}_{stamp}.tar.gz")
    Source(session, component).collect(target, _since(flags))
    return f"Created bundle under {target}\n"


def _remote(session: Session, flags: dict[str, str], names: list[str], form: str) -> str:
    """Collect the controller's bundle unless Nodes are selected, and the agents' unless excluded."""
    from antctl.api import agent
    from antctl.supportbundle import nodes
    from antctl.supportbundle.collection import Collection

    since, controller_only = _since(flags), "controller-only" in flags
    file, selector = flags.get("node-list-file", ""), flags.get("label-selector", "")
    choice = nodes.Choice([*names, *(nodes.named_in(file) if file else ())], selector)
    controller = controller_only or not (names or file or selector)
    tokens, chosen = None, []
    if not controller_only:
        try:
            tokens = agent.tokens(session)
            chosen = nodes.chosen(session, choice)
        except CommandError as error:
            if not controller:
                raise CommandError(f"error when creating agent clients: {error}") from error
            click.echo(f"Without bundles of agents: {error}", err=True)
    directory = Path(flags.get("dir") or f"support-bundles_{time.strftime('%Y%m%dT%H%M%S%z')}")
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise CommandError(f"error when creating output dir: {error}") from error
    outcome = Collection(session, directory, since, "insecure" in flags).run(controller, chosen, tokens)
    for name, reason in outcome.partial.items():
        click.echo(f"{_who(name)}: only the logs of its Pod: {reason}", err=True)
    if failed := sorted(filter(None, outcome.failed)):
        _write(directory / "failed_nodes", "".join(f"{name}\n" for name in failed))
    if outcome.nothing:
        reasons = "; ".join(f"{_who(name)}: {reason}" for name, reason in outcome.failed.items())
        raise CommandError(f"no data was collected: {reasons}")
    for name, reason in outcome.failed.items():
        click.echo(f"{_who(name)}: {reason}", err=True)
    _write_clusterinfo(session, directory)
    return f"Created bundle under {directory}\n"


def _who(node: str) -> str:
    return f"agent of Node {node}" if node else "controller"


def _write_clusterinfo(session: Session, directory: Path) -> None:
    from antctl.supportbundle import clusterinfo

    text, problems = clusterinfo.document(session)
    _write(directory / "clusterinfo", text)
    with suppress(CommandError):
        if problems and in_lab(session):
            return  # it has no Deployments, and is not installed by manifests
    for problem in problems:
        click.echo(problem, err=True)


def _write(path: Path, text: str) -> None:
    """Write a file that only its owner can read. Raises CommandError."""
    try:
        with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:
            file.write(text)
    except OSError as error:
        raise CommandError(f"{path} cannot be written: {error}") from error


def _since(flags: dict[str, str]) -> str:
    return go_duration(flags["since"], "--since") if "since" in flags else ""

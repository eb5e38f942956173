"""Output helpers for the lab's commands. Results go to stdout, everything else to stderr."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable
from typing import ParamSpec, TypeVar

import click
from rich.console import Console
from rich.markup import escape
from rich.table import Table

from client.errors import ApiError, ConnectionFailed
from lab.clusterset import ClusterSet
from lab.directory import labs
from lab.errors import LabError
from lab.handle import Lab

P = ParamSpec("P")
T = TypeVar("T")

out = Console()
err = Console(stderr=True)


def print_unwrapped(table: Table) -> None:
    """Print a table without wrapping or truncating cells, so that grep works on it."""
    Console(width=10_000).print(table)


def say(text: str) -> None:
    """Print a progress message to stderr."""
    err.print(f"[dim]·[/dim] {escape(text)}", highlight=False, soft_wrap=True)


def reporting(function: Callable[P, T]) -> Callable[P, T]:
    """Decorate a command so that expected errors print a message and exit with status 1."""

    @functools.wraps(function)
    def wrapped(*args: P.args, **kwargs: P.kwargs) -> T:
        try:
            return function(*args, **kwargs)
        except (LabError, ApiError, ConnectionFailed) as error:
            err.print("[red]antrea-lab:[/red]", escape(str(error)), highlight=False, soft_wrap=True)
            sys.exit(1)
        except KeyboardInterrupt:
            err.print("interrupted")
            sys.exit(130)

    return wrapped


def name_option(function: Callable[P, T]) -> Callable[P, T]:
    return click.option(
        "--name",
        default="lab",
        envvar="ANTREA_LAB",
        show_default=True,
        help="Use the lab of this name. ANTREA_LAB sets it too.",
        shell_complete=lambda _context, _option, start: [
            lab.name for lab in labs() if lab.name.startswith(start)
        ],
    )(function)


def cluster_options(function: Callable[..., T]) -> Callable[..., T]:
    """Add --name and --cluster. The command receives the name of the chosen cluster's lab as ``name``."""

    @functools.wraps(function)
    def wrapped(name: str, cluster: str | None, **arguments: object) -> T:
        return function(name=ClusterSet(name).cluster(cluster).name if cluster else name, **arguments)

    option = click.option(
        "--cluster", metavar="CLUSTER", help="Use this cluster of a ClusterSet. The default is cluster-1."
    )
    return name_option(option(reporting(wrapped)))


def existing(name: str) -> Lab:
    """The lab of this name. Raises LabError if there is none."""
    lab = Lab(name)
    lab.directory.facts()
    return lab

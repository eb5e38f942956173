"""How the lab's commands speak: results on stdout, everything else on stderr."""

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
from lab.directory import labs
from lab.errors import LabError
from lab.handle import Lab

P = ParamSpec("P")
T = TypeVar("T")

out = Console()
err = Console(stderr=True)


def print_whole(table: Table) -> None:
    """One line for each row, however narrow the window is: no cell is cut, and grep finds it."""
    Console(width=10_000).print(table)


def say(text: str) -> None:
    """A step that was taken."""
    err.print(f"[dim]·[/dim] {escape(text)}", highlight=False, soft_wrap=True)


def reporting(function: Callable[P, T]) -> Callable[P, T]:
    """Turn the errors that a user can do something about into a sentence and exit status 1."""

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


def existing(name: str) -> Lab:
    """The lab of this name. Raises LabError if there is none."""
    lab = Lab(name)
    lab.directory.facts()
    return lab

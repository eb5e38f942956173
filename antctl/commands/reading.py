"""The options and messages that what-if, verify, lint and explain share."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Sequence
from ipaddress import ip_network
from typing import TYPE_CHECKING

import click

from antctl.errors import CommandError
from antctl.output.text import inline

if TYPE_CHECKING:
    from antctl.repository.settings import Settings
    from antctl.repository.unknowns import Unknown
    from computation.reachability.rules import Net

NAMES = ("exclude", "var", "pod_cidr", "service_cidr")


def options() -> list[click.Option]:
    texts = {
        "--exclude": (
            "PATTERN",
            "a relative path or KIND/NAMESPACE/NAME to leave out; wildcards are allowed",
        ),
        "--var": ("NAME=VALUE", "the value of `${NAME}` in manifests"),
        "--pod-cidr": ("CIDR", "a range from which Pods get their addresses"),
        "--service-cidr": ("CIDR", "a range from which Services get their ClusterIPs"),
    }
    return [
        click.Option([flag], multiple=True, metavar=word, help=text) for flag, (word, text) in texts.items()
    ]


def settings(
    exclude: Sequence[str] = (),
    var: Sequence[str] = (),
    pod_cidr: Sequence[str] = (),
    service_cidr: Sequence[str] = (),
) -> Settings:
    """Parse the values of the options. Raises CommandError."""
    from antctl.repository.settings import Settings

    variables = {}
    for number, text in enumerate(var, 1):
        if not (found := re.fullmatch(r"([A-Za-z_]\w*)=(.*)", text, re.DOTALL | re.ASCII)):
            raise CommandError(f"--var number {number} does not start with a name and =: write NAME=VALUE")
        variables[found[1]] = found[2]
    if not all(exclude):
        raise CommandError("--exclude is empty: name a path, or KIND/NAMESPACE/NAME")
    patterns = tuple(map(os.path.normpath, exclude))
    return Settings(
        patterns, variables, _ranges("--pod-cidr", pod_cidr), _ranges("--service-cidr", service_cidr), set()
    )


def _ranges(flag: str, values: Sequence[str]) -> tuple[Net, ...]:
    from computation.reachability.rules import Net

    try:
        networks = [ip_network(each.strip()) for value in values for each in value.split(",")]
    except ValueError as error:
        raise CommandError(f"{flag}: {inline(str(error))}: write a CIDR such as 10.244.0.0/16") from None
    return tuple(Net(each.version, int(each[0]), int(each[-1])) for each in networks)


def print_notes(notes: Iterable[str]) -> None:
    for note in notes:
        click.echo(f"({inline(note)})", err=True)


def check(output: str, found: bool, unknowns: Sequence[Unknown]) -> None:
    """Raise CommandError, with a command's output, if unknowns could alter it.

    If the command has ``found`` something and exits with 2 anyway, only print a warning.
    """
    from antctl.repository.unknowns import notice

    if unknowns and not found:
        raise CommandError(notice(unknowns), output)
    if unknowns:
        click.echo(f"Warning: {notice(unknowns)}", err=True)

"""The reference has every command and flag that --help shows, and its examples parse."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator

import click
import pytest

from antctl.api.mode import PORTS, Mode
from antctl.cli import Group, arrange
from lab.cli import main as lab
from tests.docs.pages import DOCS

MODES = [Mode("controller", False), *(Mode(component, True) for component in PORTS)]
SECTIONS = {
    section.partition("\n")[0]: section
    for path in [*DOCS.glob("reference/antctl/*.md"), DOCS / "reference/antrea-lab.md"]
    for section in re.split(r"(?m)^#+ ", path.read_text())
}


def leaves(path: str, command: click.Command | None) -> Iterator[tuple[str, click.Command]]:
    assert command is not None
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from leaves(f"{path} {name}", command.get_command(context, name))
    else:
        yield path, command


def flags_in_help(command: click.Command) -> set[str]:
    options = command.get_help(click.Context(command)).partition("Options:")[2]
    spellings = re.findall(r"(?m)^  ((?:-[\w-]+, )*-[\w-]+)", options)
    return {flag for each in spellings for flag in each.split(", ")} - {"-h", "--help"}


def described_flags(heading: str) -> set[str]:
    cells = re.findall(r"(?m)^\| (`-.*?) \| \S+ .*\. \|$", SECTIONS[heading])
    return set(re.findall(r"`(-[\w-]+)", " ".join(cells)))


def test_antctl_has_exactly_the_documented_flags() -> None:
    flags: dict[str, set[str]] = {}
    for mode in MODES:
        for path, command in leaves("antctl", Group("antctl", mode, "")):
            flags.setdefault(path, set()).update(flags_in_help(command))
    assert len(flags) == SECTIONS["Commands"].count("\n| [")
    for path, expected in flags.items():
        assert described_flags(path) == expected - described_flags("Global flags"), path


def test_the_lab_has_exactly_the_documented_flags() -> None:
    for path, command in leaves("antrea-lab", lab):
        assert described_flags(path) == flags_in_help(command), path


@pytest.mark.parametrize("mode", MODES, ids=lambda mode: mode.letter)
def test_every_command_has_examples_that_parse(mode: Mode) -> None:
    for path, command in leaves("antctl", Group("antctl", mode, "")):
        examples = re.findall(r"(?m)^antctl ([^|\n]*)", SECTIONS[path].partition("Examples:")[2])
        assert examples, f"add an example of {path} to antctl/cli/examples.py"
        for example in examples:
            command.make_context(path, arrange(shlex.split(example), mode)[path.count(" ") :])


@pytest.mark.parametrize(
    ("heading", "pattern"),
    [
        ("antctl get ovsflows", r"Runs in an agent's Pod\. Aliases: `of`"),
        ("antctl get networkpolicy", r"--pod .* Available only in an agent's Pod"),
        ("antctl query endpoint", r"Runs in the controller's Pod\."),
        ("antctl supportbundle", r"\[NODE\.\.\.\]"),
        ("antctl install", r"--wait DURATION.* Default: `10m`"),
        ("antrea-lab up", r"--ip-family.* `ipv4`, `ipv6` or `dual`\. Default: `ipv4`"),
    ],
)
def test_known_facts(heading: str, pattern: str) -> None:
    assert re.search(pattern, SECTIONS[heading])

"""The reference of antctl and antrea-lab, from their click commands."""

from __future__ import annotations

import inspect
import re
import textwrap
from collections.abc import Iterable, Iterator

import click

from antctl.api.mode import Mode
from antctl.cli import Group, completion, global_options
from antctl.cli.registry import COMMANDS, GROUPS, Spec
from lab.cli import main as lab
from manual.reference.markdown import anchor, page, table, text

PLACES = {
    Mode("controller", False): "on your machine",
    Mode("agent", True): "in an agent's Pod",
    Mode("controller", True): "in the controller's Pod",
    Mode("flowaggregator", True): "in the flow aggregator's Pod",
}
SOURCE = "the help texts in antctl/commands"
INTRODUCTION = f"""\
On your machine, antctl uses your kubeconfig; see [how to install it](../../get-started/tools.md) and
[its conventions](../../get-started/tools.md#conventions-of-antctl). In one of Antrea's Pods, it connects to
that Pod's component: `kubectl -n kube-system exec POD -- antctl get agentinfo`.

`antctl help COMMAND`, `-h` and `--help` print a command's help.
`antctl completion {"|".join(completion.SHELLS)}` prints a shell completion script."""


def pages() -> dict[str, str]:
    specs = {f"antctl {each.group} {each.name}".replace("  ", " "): each for each in COMMANDS}
    by_page: dict[str, list[str]] = {}
    for path in sorted(specs):
        by_page.setdefault(path.split()[1], []).append(path)
    found, index = {}, []
    for name, paths in by_page.items():
        blocks = []
        if name in GROUPS:
            index.append((f"**[{name}]({name}.md)**", text(GROUPS[name])))
        for path in paths:
            link = f"{name}.md#{anchor(path)}" if name in GROUPS else f"{name}.md"
            index.append((f"[{path.removeprefix('antctl ')}]({link})", text(specs[path].help)))
            blocks += [f"## {path}" if name in GROUPS else "", *_antctl_command(path, specs[path])]
        blocks.append("See also the [global flags](README.md#global-flags) and [all commands](README.md).")
        found[f"antctl/{name}.md"] = page(f"antctl {name}", SOURCE, *blocks)
    commands, flags = table(("Command", "Description"), index), _flag_table(_flags(global_options()))
    found["antctl/README.md"] = page(
        "antctl", SOURCE, INTRODUCTION, "## Commands", commands, "## Global flags", flags
    )
    guide = "For a walkthrough, see [the lab](../get-started/lab.md)."
    found["antrea-lab.md"] = page(
        "antrea-lab", "the help texts in lab/", guide, *_lab_command("antrea-lab", lab)
    )
    return found


def _antctl_command(path: str, spec: Spec) -> Iterator[str]:
    """Describe a command once for all modes, and mark the flags that only some of them have."""
    variants = {
        place: _find(path, mode)
        for mode, place in PLACES.items()
        if mode.letter in spec.modes and mode.letter not in spec.fails_in
    }
    common = _flags(global_options())
    places: dict[tuple[str, str], list[str]] = {}
    for place, variant in variants.items():
        for row in _flags(variant.params):
            if row not in common:
                places.setdefault(row, []).append(place)
    command = next(iter(variants.values()))
    yield from _synopsis(path, command)
    yield f"Runs {_either(variants)}." + (f" Aliases: `{'`, `'.join(spec.aliases)}`." if spec.aliases else "")
    yield _flag_table(
        [
            (flag, meaning if len(where) == len(variants) else f"{meaning} Available only {_either(where)}.")
            for (flag, meaning), where in places.items()
        ]
    )
    yield from _paragraphs(command.epilog)


def _find(path: str, mode: Mode) -> click.Command:
    command: click.Command | None = Group("antctl", mode, "")
    for word in path.split()[1:]:
        assert isinstance(command, Group)
        command = command.get_command(click.Context(command), word)
    assert command is not None
    return command


def _lab_command(path: str, command: click.Command) -> Iterator[str]:
    yield from _synopsis(path, command)
    yield _flag_table(_flags(command.params))
    if isinstance(command, click.Group):
        for name, child in sorted(command.commands.items()):
            yield f"## {path} {name}"
            yield from _lab_command(f"{path} {name}", child)


def _synopsis(path: str, command: click.Command) -> list[str]:
    summary, *details = _paragraphs(command.help)
    usage = " ".join([path, *command.collect_usage_pieces(click.Context(command))]).strip()
    return [summary, f"```text\n{usage}\n```", *details]


def _paragraphs(help_text: str | None) -> Iterator[str]:
    for paragraph in filter(None, inspect.cleandoc(help_text or "").split("\n\n")):
        if paragraph.startswith("\b\n"):  # click's mark for preformatted text
            yield f"```text\n{textwrap.dedent(paragraph[2:])}\n```"
        else:
            yield _sentence(paragraph)


def _flags(parameters: Iterable[click.Parameter]) -> list[tuple[str, str]]:
    return [_flag(each) for each in parameters if isinstance(each, click.Option)]


def _flag(option: click.Option) -> tuple[str, str]:
    names, meaning = sorted(option.opts, key=len), _sentence(option.help or "")
    meaning = re.sub(r"; (default:|required|repeatable)", lambda note: f". {note[1].title()}", meaning)
    if not option.is_flag:
        names[-1] += f" {option.metavar or option.type.name.upper()}"
        if isinstance(option.type, click.Choice):
            meaning += f" One of {_either(f'`{each}`' for each in option.type.choices)}."
        if isinstance(option.default, str | int | float) and option.default != "":
            meaning += f" Default: `{option.default}`."
    if option.required:
        meaning += " Required."
    if option.multiple and "repeat" not in meaning.lower():
        meaning += " Repeatable."
    return ", ".join(f"`{name}`" for name in names), meaning


def _flag_table(rows: list[tuple[str, str]]) -> str:
    return table(("Flag", "Description"), rows) if rows else ""


def _sentence(words: str) -> str:
    """Punctuate help text, and format its flags and its arguments in brackets as code."""
    parts = re.split(r"(`[^`]+`)", words[0].upper() + words[1:])
    parts[::2] = [re.sub(r"(?<!\S)(--?[A-Za-z][\w-]*|\[\S+\w)", r"`\1`", part) for part in parts[::2]]
    return text("".join(parts)) + ("" if words.endswith((".", ":")) else ".")


def _either(items: Iterable[str]) -> str:
    *others, last = items
    return f"{', '.join(others)} or {last}" if others else last

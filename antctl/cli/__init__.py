"""The command tree on click, with the conventions of upstream's command line: flags anywhere, its errors.

Upstream's antctl is built on cobra: options of a leaf command may stand before the command's name, a wrong
flag ends with status 1 and one line.
Scripts rely on these, so click's own parsing errors are translated and the words are put in order first.
"""

from __future__ import annotations

import importlib
from collections.abc import Callable, Sequence
from typing import Any

import click

from antctl.api.durations import duration, go_duration
from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import examples
from antctl.cli.registry import COMMANDS, GROUPS, Spec, available, is_group, subgroups
from antctl.errors import CommandError

# Flags that stand alone; all others take the next word as their value.
_SWITCHES = {
    "-v", "--verbose", "-h", "--help", "--insecure", "--table-names-only", "--controller", "--disable-filter",
    "--controller-only", "-L", "--live-traffic", "--dropped-only", "--nowait",
    "--follow", "--denied", "--allowed", "--suggest-policy", "--audit", "-A", "--all-namespaces",
    "--no-browser", "--sum", "--would-drop", "--replace", "--prune", "--pods-only",
    "--flows", "--skip-node-checks", "--take-ownership", "--no-wait", "-y", "--yes", "--delete-policies",
    "--dry-run", "--skip-checks", "--fqdn", "--include-would-drop",
}  # fmt: skip
FORMATS = ("json", "table", "yaml", "raw")

Run = Callable[[Session, dict[str, str], list[str], str], str]
"""Runs a command, given the session, flags, positional arguments and output format. Returns its output."""


def global_options() -> list[click.Parameter]:
    return [
        click.Option(
            ["-k", "--kubeconfig"],
            default="",
            metavar="PATH",
            help="the kubeconfig file; default: $KUBECONFIG, or ~/.kube/config",
        ),
        click.Option(["--context"], default="", metavar="NAME", help="the kubeconfig context to use"),
        click.Option(
            ["-s", "--server"], default="", metavar="URL", help="address and port of the API server"
        ),
        click.Option(
            ["-t", "--timeout"], default="0", metavar="DURATION", help="time limit of a request; 0 means none"
        ),
        click.Option(["-v", "--verbose"], is_flag=True, help="print each request on stderr"),
    ]


def all_namespaces_option() -> click.Option:
    """Return kubectl's -A for a list. In a ``leaf`` command it overrides -n."""
    return click.Option(["-A", "--all-namespaces"], is_flag=True, help="list all Namespaces (the default)")


def output_option(formats: Sequence[str], default: str = "table") -> click.Option:
    text = f"output format: {', '.join(formats)}"
    return click.Option(
        ["-o", "--output"], default=default, show_default=bool(default), metavar="FORMAT", help=text
    )


GLOBALS = frozenset({"kubeconfig", "context", "server", "timeout", "verbose"})


def session_of(mode: Mode, values: dict[str, Any]) -> Session:
    """Remove the global options from ``values`` and build a Session from them. Raises CommandError."""
    return Session(
        mode,
        kubeconfig=values.pop("kubeconfig"),
        context=values.pop("context") or None,
        server=values.pop("server"),
        timeout=max(0.0, duration(values["timeout"])),
        timeout_text=go_duration(values.pop("timeout")),
        verbose=values.pop("verbose"),
    )


def leaf(
    spec: Spec,
    mode: Mode,
    run: Run,
    *,
    options: Sequence[click.Option] = (),
    argument: str = "",
    output: str | None = "table",
    formats: Sequence[str] = FORMATS,
    text: str = "",
) -> click.Command:
    """Build a click command that has no subcommands.

    ``argument`` names its positional arguments, and ends in "..." if there may be any number. ``output`` is
    the default format, or None if the command has no -o flag.
    """

    def invoke(words: tuple[str, ...], **values: Any) -> None:
        limit = len(words) if argument.endswith("...") else len(argument.split())
        if len(words) > limit and limit:
            raise CommandError(f"accepts at most {limit} arg(s), received {len(words)}")
        if len(words) > limit and (output is not None or spec.group == "check"):
            path = " ".join(filter(None, ("antctl", spec.group, spec.name)))
            raise CommandError(f'unknown command "{words[0]}" for "{path}"')
        session = session_of(mode, values)
        if values.pop("all_namespaces", False):
            values["namespace"] = ""
        form = values.pop("output", output or "table")
        names = {option.name: _flag_name(option) for option in options}
        flags = {
            names[key]: "" if value is True else str(value)
            for key, value in values.items()
            if value not in ("", False)
        }
        printed = run(session, flags, list(words), form)
        if (spec.group, form) == ("get", "table") and printed.isspace():
            click.echo(f"No {spec.name} found.", err=True)
        click.echo(printed, nl=False)

    params: list[click.Parameter] = list(options)
    if output is not None:
        params.append(output_option(formats, output))
    params += global_options()
    params.append(click.Argument(["words"], nargs=-1, metavar=f"[{argument}]" if argument else ""))
    help_text = (text or spec.help).replace("${component}", mode.component)
    return click.Command(
        spec.name,
        callback=invoke,
        params=params,
        help=help_text,
        short_help=spec.help,
        context_settings={"help_option_names": ["-h", "--help"]},
    )


def _flag_name(option: click.Option) -> str:
    return next(name for name in option.opts if name.startswith("--")).removeprefix("--")


class Group(click.Group):
    """Finds commands in the table and imports them when they are called."""

    def __init__(self, name: str, mode: Mode, help_text: str, parent: str = "") -> None:
        super().__init__(
            name,
            help=help_text,
            params=global_options(),
            invoke_without_command=False,
            context_settings={"help_option_names": ["-h", "--help"]},
        )
        self._mode = mode
        self._inside = f"{parent} {name}" if parent else name if name in GROUPS else ""
        self._subgroups = subgroups(self._inside, mode.letter)

    @property
    def empty(self) -> bool:
        """Whether the group has no commands in this mode."""
        return not self._specs()

    def _specs(self) -> list[Spec]:
        return [spec for spec in available(self._mode.letter) if spec.group == self._inside]

    def _in_pods(self) -> list[str]:
        """Return the group's commands that run only inside Antrea's Pods."""
        if self._mode.in_pod:
            return []
        return [spec.name for spec in COMMANDS if spec.group == self._inside and "R" not in spec.modes]

    def list_commands(self, ctx: click.Context) -> list[str]:
        names = [*(spec.name for spec in self._specs()), *self._subgroups]
        if not self._inside:
            names += list(GROUPS)
        return sorted(names)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if not self._inside and cmd_name in GROUPS:
            return Group(cmd_name, self._mode, GROUPS[cmd_name])
        if cmd_name in self._subgroups:
            return Group(cmd_name, self._mode, self._subgroups[cmd_name], self._inside)
        for spec in self._specs():
            if cmd_name == spec.name or cmd_name in spec.aliases:
                module = importlib.import_module(f"antctl.commands.{spec.module}")
                command: click.Command = module.build(spec, self._mode)
                command.epilog = examples.epilog(spec)
                return command
        return None

    def get_help(self, ctx: click.Context) -> str:
        return f"{self.help}\n" if self.empty else super().get_help(ctx)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        rows = [*((spec.name, spec.help) for spec in self._specs()), *self._subgroups.items()]
        if not self._inside:
            groups = [Group(name, self._mode, text) for name, text in GROUPS.items()]
            rows += [(str(group.name), str(group.help)) for group in groups if group._specs()]
        if rows:
            with formatter.section("Available Commands"):
                formatter.write_dl(sorted(rows))
        if elsewhere := self._in_pods():
            with formatter.section("Only in Antrea's Pods (kubectl exec)"):
                formatter.write_text(", ".join(elsewhere))


def arrange(words: Sequence[str], mode: Mode) -> list[str]:
    """Reorder the arguments so that command names come first, which lets flags appear anywhere."""
    commands: list[str] = []
    others: list[str] = []
    index = 0
    while index < len(words):
        word = words[index]
        if word == "--":
            others += words[index:]
            break
        if word.startswith("-") and word != "-":
            others.append(word)
            takes_next = (
                "=" not in word and word not in _SWITCHES and (word.startswith("--") or len(word) == 2)
            )
            if takes_next and index + 1 < len(words):
                index += 1
                others.append(words[index])
        elif not commands or is_group(commands):
            commands.append(word)
        else:
            others.append(word)
        index += 1
    return commands + others


def suggestions(word: str, mode: Mode, group: str = "") -> list[str]:
    """Return the commands of a group that the user may have meant."""
    specs = [spec for spec in available(mode.letter) if spec.group == group]
    names = [*(spec.name for spec in specs), *(() if group else GROUPS)]
    names += subgroups(group, mode.letter)
    names += [alias for spec in specs for alias in spec.aliases if group and len(alias) > 4]
    return [
        name
        for name in sorted(names)
        if _distance(word.lower(), name.lower()) <= 2 or name.lower().startswith(word.lower())
    ]


def _distance(left: str, right: str) -> int:
    """Return the edit distance between two words."""
    row = list(range(len(right) + 1))
    for i, a in enumerate(left, 1):
        previous, row[0] = row[0], i
        for j, b in enumerate(right, 1):
            previous, row[j] = row[j], min(row[j] + 1, row[j - 1] + 1, previous + (a != b))
    return row[-1]

"""The entry point of antctl, which also runs as ``kubectl antctl``."""

from __future__ import annotations

import errno
import io
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from itertools import takewhile

import click

from antctl.api import mode as modes
from antctl.cli import Group, arrange, completion, suggestions
from antctl.cli.registry import is_group, only_in_pods
from antctl.errors import CommandError
from runtime import garbage

ABOUT = "antctl is the command line tool for Antrea"


def main() -> None:
    garbage.collect_rarely()
    # Python has no stream for a descriptor that the caller has closed.
    sys.stdin = sys.stdin or io.StringIO()
    sys.stdout = sys.stdout or io.StringIO()
    if isinstance(sys.stdout, io.TextIOWrapper) and sys.stdout.errors == "strict":
        sys.stdout.reconfigure(errors="backslashreplace")  # not every encoding has an arrow
    status = run(sys.argv)
    garbage.freeze()  # or the interpreter takes every class and function apart before it ends
    sys.exit(status)


def run(argv: Sequence[str]) -> int:
    """Run a command line; returns the exit status. Output goes to stdout, ``Error: …`` to stderr."""
    program = os.path.basename(argv[0]) or "antctl"
    mode = modes.current()
    words = arrange(argv[1:], mode)
    elsewhere = "" if mode.in_pod else only_in_pods(words)
    root = Group(program, mode, ABOUT)
    try:
        if completion.asked(program):
            root.main(prog_name=program, complete_var=completion.variable(program))
        if words[:1] == ["help"]:
            words = arrange([*words[1:], "--help"], mode)
        if words[:1] == ["completion"]:
            click.echo(completion.script(root, program, words[1:]))
            return 0
        _refuse_unknown(root, words, mode)
        words = _or_help(words)
        status = root.main(args=words, prog_name=program, standalone_mode=False)
    except CommandError as error:
        with suppress(OSError):  # the command fails anyway, and its error says more
            click.echo(error.output, nl=False, color=True)
        return _fail(str(error), elsewhere)
    except click.UsageError as error:
        return _fail(_usage(error, argv[1:]), elsewhere)
    except click.Abort:
        return 130
    except UnicodeEncodeError as error:
        return _fail(f"{error.object[:200]!a} is not {error.encoding} text: check the terminal's encoding")
    except OSError as error:
        closed = isinstance(error, BrokenPipeError)
        if not closed and error.errno not in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
            raise
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1 if closed else _fail(f"{error.filename or 'the output'} cannot be written: {error.strerror}")
    return status if isinstance(status, int) else 0


def _or_help(words: list[str]) -> list[str]:
    """Return the arguments, changed to print help if they name no command. Flags are still checked."""
    if not words or words[0].startswith("-"):
        return ["--help", *words]
    names = list(takewhile(lambda word: not word.startswith("-"), words))
    return [*names, "--help", *words[len(names) :]] if is_group(names) else words


def _fail(text: str, hint: str = "") -> int:
    from antctl.output.text import visible

    _tell("Error: " + "\t".join(map(visible, text.split("\t"))))
    if hint:
        _tell(hint)
    return 1


def _tell(text: str) -> None:
    sys.stdout.flush()
    print(text, file=sys.stderr)


def _refuse_unknown(root: Group, words: Sequence[str], mode: modes.Mode) -> None:
    parent, group = root, ""
    for word in takewhile(lambda word: not word.startswith("-"), words):
        command = parent.get_command(click.Context(parent), word)
        if command is None:
            path = f"antctl {group}".strip()
            text = f'unknown command "{word}" for "{path}"\n'
            if meant := suggestions(word, mode, group):
                text += "\nDid you mean this?\n" + "".join(f"\t{name}\n" for name in meant) + "\n"
            elif group == "get" and not only_in_pods(words):
                text += f"For Kubernetes resources, use: kubectl get {word}\n"
            raise CommandError(f"{text}Run '{path} --help' for usage.")
        if not isinstance(command, Group):
            return
        parent, group = command, f"{group} {word}".strip()


def _usage(error: click.UsageError, words: Sequence[str]) -> str:
    """Translate a command-line usage error into upstream antctl's message."""
    if isinstance(error, click.NoSuchOption):
        name = error.option_name
        if name.startswith("--"):
            return f"unknown flag: {name}"
        letter = name.lstrip("-")[:1]
        word = next((w for w in words if w.startswith("-") and not w.startswith("--") and letter in w), name)
        return f"unknown shorthand flag: {letter!r} in {word}"
    if isinstance(error, click.BadOptionUsage):
        name = error.option_name
        if "requires an argument" in error.message:
            if name.startswith("--"):
                return f"flag needs an argument: {name}"
            return f"flag needs an argument: {name.lstrip('-')!r} in {name}"
        return error.message
    return error.format_message()


if __name__ == "__main__":
    main()

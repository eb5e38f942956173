"""Run checks in sequence, and print each result and a summary."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass

import click

from antctl.errors import CommandError

COLORS = {"passed": "green", "failed": "red", "uncertain": "yellow", "skipped": "yellow"}


class Unclear(Exception):
    """A check that neither passed nor failed; the text says why."""


Check = Callable[[], str]
"""Runs one check and returns a note. Raises CommandError if it fails, or Unclear if it is inconclusive."""


@dataclass(frozen=True, slots=True)
class Results:
    """Runs checks and prints their results, prefixed with the cluster's name.

    ``third`` is the label for checks that neither pass nor fail, such as "skipped".
    """

    cluster: str
    third: str  # uncertain, skipped

    def say(self, text: str, color: str | None = None) -> None:
        if color and sys.stdout.isatty():
            text = click.style(text, fg=color)
        click.echo(f"[{self.cluster}] {text}")

    def run(self, checks: Mapping[str, Check]) -> None:
        """Run the checks. Raises CommandError if any fails."""
        counts = {"passed": 0, "failed": 0, self.third: 0}
        for name, check in checks.items():
            self.say(f"Running test: {name}")
            outcome, text = self._outcome(check)
            counts[outcome] += 1
            verb = outcome if outcome in ("passed", "failed") else f"was {outcome}"
            self.say(f"Test {name} {verb}{': ' if text else ''}{text}", COLORS[outcome])
        passed, failed, other = counts.values()
        self.say(
            f"Test finished: {passed} tests succeeded, {failed} tests failed, {other} tests were {self.third}"
        )
        if failed:
            raise CommandError(f"{failed}/{len(checks)} tests failed")

    def _outcome(self, check: Check) -> tuple[str, str]:
        try:
            return "passed", check()
        except Unclear as reason:
            return self.third, str(reason)
        except CommandError as error:
            return "failed", str(error)

"""Measure two revisions in alternating rounds, until their figures are decided or a limit is reached."""

from __future__ import annotations

import math
import statistics
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from benchmarks import common
from benchmarks.verdicts import MIN_PAIRS, Verdict, estimate

COLUMNS = ("row", "figure", "REV", "checkout", "ratio", "spread", "interval", "rounds", "verdict")
TAILS = frozenset({"p90", "p99", "longest"})  # such columns are rarely decided, so they cause no more rounds

Figures = dict[tuple[str, str], float]  # by row and column
Measure = Callable[[Sequence[str], int], Figures]  # takes the values of --only and the round's number


class Interrupted(KeyboardInterrupt):
    """A comparison was interrupted. ``table`` covers the rounds that both sides completed."""

    def __init__(self, table: list[common.Row]) -> None:
        self.table = table


@dataclass(frozen=True)
class Limits:
    """The limits of one comparison. ``seconds`` applies after the first MIN_PAIRS rounds."""

    rounds: int = 48
    seconds: float = 300
    risk: float = 0.02  # the probability that any of its intervals is wrong

    @property
    def checks(self) -> list[int]:
        """The rounds after which the figures are judged. Each check uses up a share of the risk."""
        doublings = math.ceil(math.log2(self.rounds / MIN_PAIRS))
        return [*(MIN_PAIRS * 2**each for each in range(doublings)), self.rounds]


@dataclass
class _Samples:
    """One figure's values, by the number of the round."""

    before: dict[int, float] = field(default_factory=dict)
    after: dict[int, float] = field(default_factory=dict)

    def summarize(self, risk: float) -> common.Row:
        before, after = list(self.before.values()), list(self.after.values())
        row = {
            "REV": statistics.median(before) if before else None,
            "checkout": statistics.median(after) if after else None,
            "rounds": max(len(before), len(after)),
        }
        if self.before.keys() != self.after.keys():
            return row | {"verdict": f"{Verdict.UNDECIDED}: missing on one side"}
        if min(*before, *after) <= 0:  # an event can precede the response that it is measured from
            return row | {"verdict": f"{Verdict.UNDECIDED}: not above 0"}
        found = estimate(before, after, risk)
        ratios = [new / old for old, new in zip(before, after, strict=True)]
        return row | {
            "ratio": round(found.ratio, 2),
            "spread": f"{min(ratios):.2f}–{max(ratios):.2f}",
            "interval": f"{found.low:.2f}–{found.high:.2f}" if found.high < 100 else None,
            "verdict": found.verdict,
        }


def compare(before: Measure, after: Measure, only: Sequence[str], limits: Limits) -> list[common.Row]:
    """Return a table row for each figure of the benchmark rows that ``only`` selects. Raises Interrupted."""
    samples = defaultdict[tuple[str, str], _Samples](_Samples)
    deadline = time.monotonic() + limits.seconds
    table: list[common.Row] = []
    for number in range(1, limits.rounds + 1):
        order = (True, False) if number % 2 else (False, True)
        try:
            pair = {is_after: (after if is_after else before)(only, number) for is_after in order}
        except KeyboardInterrupt:
            raise Interrupted(_table(samples, limits)) from None
        for is_after, figures in pair.items():
            for key, value in figures.items():
                (samples[key].after if is_after else samples[key].before)[number] = value
        # After an even number of rounds, each side has gone first equally often.
        is_late = number >= MIN_PAIRS and number % 2 == 0 and time.monotonic() >= deadline
        if is_late or number in limits.checks:
            table = _table(samples, limits)
            only = [part for part in only if any(_needs_more_rounds(row, part) for row in table)]
            if is_late or not only:
                break
    return table


def _table(samples: dict[tuple[str, str], _Samples], limits: Limits) -> list[common.Row]:
    intervals = len(samples) * len(limits.checks)  # for Bonferroni's correction
    return [
        {"row": row, "figure": column, **values.summarize(limits.risk / intervals)}
        for (row, column), values in samples.items()
    ]


def _needs_more_rounds(row: common.Row, only: str) -> bool:
    is_selected = only.lower() in row["row"].lower()
    return is_selected and row["verdict"] == Verdict.UNDECIDED and TAILS.isdisjoint(row["figure"].split())

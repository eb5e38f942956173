"""Decide from paired measurements whether a time or size has changed.

Noise that affects both halves of a pair cancels out in their ratio. Other processes also cause outliers, so
the estimate is a trimmed mean of the ratios' logarithms, with the confidence interval of Tukey and McLaughlin
(1963).
"""

from __future__ import annotations

import math
import statistics
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import cache

MIN_PAIRS = 6  # with fewer, the values of a coarse clock can agree by chance
TRIMMED = 0.125  # the share of the ratios that is ignored at each end
SMALLEST_CHANGE = 1.03  # a figure has changed if its whole interval is beyond this ratio
TOLERANCE = 1.10


class Verdict(StrEnum):
    WORSE = "WORSE"
    BETTER = "better"
    SAME = f"within {TOLERANCE - 1:.0%}"
    UNDECIDED = "undecided"


@dataclass(frozen=True)
class Estimate:
    """A ratio and its confidence interval."""

    ratio: float
    low: float = 0.0
    high: float = math.inf

    @property
    def verdict(self) -> Verdict:
        if self.low > SMALLEST_CHANGE:
            return Verdict.WORSE
        if self.high < 1 / SMALLEST_CHANGE:
            return Verdict.BETTER
        if self.low > 1 / TOLERANCE and self.high < TOLERANCE:
            return Verdict.SAME
        return Verdict.UNDECIDED


def estimate(before: Sequence[float], after: Sequence[float], risk: float) -> Estimate:
    """Estimate after / before for positive values. ``risk`` is the probability that the interval is wrong."""
    logs = sorted(math.log(new / old) for old, new in zip(before, after, strict=True))
    cut = int(TRIMMED * len(logs))
    kept = logs[cut : len(logs) - cut]
    mean = statistics.fmean(kept)
    if len(logs) < MIN_PAIRS:
        return Estimate(math.exp(mean))
    winsorized = kept + cut * [kept[0], kept[-1]]
    standard_error = statistics.stdev(winsorized) * math.sqrt(len(logs)) / len(kept)
    margin = critical_t(len(kept) - 1, risk) * standard_error
    return Estimate(math.exp(mean), math.exp(mean - margin), math.exp(mean + margin))


@cache
def critical_t(degrees: int, risk: float) -> float:
    """Return the value that Student's t exceeds in magnitude with probability ``risk``."""
    # With t = sqrt(degrees) / tan(angle), the density is proportional to sin(angle) ** (degrees - 1).
    scale = 2 * math.exp(math.lgamma((degrees + 1) / 2) - math.lgamma(degrees / 2)) / math.sqrt(math.pi)
    step, angle, tail = 1e-4, 0.0, 0.0
    while tail < risk:
        tail += scale * math.sin(angle + step / 2) ** (degrees - 1) * step
        angle += step
    return math.sqrt(degrees) / math.tan(angle)

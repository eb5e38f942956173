"""The verdicts of benchmarks.compare, on a simulated machine with seeded noise."""

import math
import random
from collections import Counter
from functools import partial

import pytest

from benchmarks.rounds import Interrupted, Limits, compare
from benchmarks.verdicts import Verdict, critical_t

ROWS = [f"row {number:02}" for number in range(20)]
RUNS = 25
NOISES = {
    "normal": lambda chance: chance.lognormvariate(0, 0.08),
    "outliers": lambda chance: chance.lognormvariate(0, 0.03) * (1.6 if chance.random() < 0.05 else 1),
    "coarse clock": lambda chance: round(chance.gauss(10, 0.5)),
}


def simulate(seed, noise, factor):
    """Return the verdicts if the first row changes by ``factor``.

    The machine's speed drifts, and the second run of each round is 3% slower.
    """
    chance, speed, calls = random.Random(seed), 1.0, 0

    def measure(factors, rows, number):
        nonlocal speed, calls
        speed, calls = speed * chance.lognormvariate(0, 0.02), calls + 1
        base = speed * (1 if calls % 2 else 1.03)
        return {(row, "s"): base * noise(chance) * factors.get(row, 1) for row in rows}

    table = compare(partial(measure, {}), partial(measure, {ROWS[0]: factor}), ROWS, Limits(seconds=math.inf))
    return [row["verdict"] for row in table]


@pytest.mark.parametrize("noise", NOISES)
def test_a_slowdown_of_20_percent_shows_and_unchanged_rows_do_not(noise):
    runs = [simulate(seed, NOISES[noise], 1.2) for seed in range(RUNS)]
    assert Counter(run[0] for run in runs) == {Verdict.WORSE: RUNS}
    unchanged = Counter(verdict for run in runs for verdict in run[1:])
    assert unchanged[Verdict.WORSE] + unchanged[Verdict.BETTER] == 0
    assert unchanged[Verdict.SAME] > unchanged[Verdict.UNDECIDED]


@pytest.mark.parametrize(("factor", "verdict"), [(0.8, "better"), (1.02, "within 10%"), (1.08, "WORSE")])
def test_a_steady_figure_is_judged_by_the_size_of_its_change(factor, verdict):
    (row,) = compare(lambda *_: {("a", "MB"): 1}, lambda *_: {("a", "MB"): factor}, ["a"], Limits())
    assert (row["ratio"], row["verdict"]) == (factor, verdict)


def test_a_slowdown_that_noise_hides_is_undecided():
    assert set(simulate(1, lambda chance: chance.lognormvariate(0, 1), 1.2)) == {Verdict.UNDECIDED}


@pytest.mark.parametrize(
    ("limits", "steady", "noisy"),
    [
        (Limits(rounds=20), (6, "within 10%"), (20, "undecided")),
        (Limits(seconds=0), (6, "within 10%"), (6, "undecided")),
        (Limits(rounds=5), (5, "undecided"), (5, "undecided")),
    ],
)
def test_only_undecided_rows_are_repeated_up_to_the_limits(limits, steady, noisy):
    chance = random.Random(1)

    def measure(rows, number):
        figures = {("steady", "s"): 1, ("noisy", "s"): chance.random(), ("steady", "p99 ms"): chance.random()}
        return {key: value for key, value in figures.items() if key[0] in rows}

    table = compare(measure, measure, ["steady", "noisy"], limits)
    assert [(row["rounds"], row["verdict"]) for row in table] == [steady, noisy, (steady[0], "undecided")]


@pytest.mark.parametrize(("last", "expected"), [(1, []), (3, [(2, 1.5)]), (4, [(3, 2)])])
def test_an_interrupt_keeps_the_rounds_that_both_sides_completed(last, expected):
    def before(rows, number):
        if number == last:
            raise KeyboardInterrupt
        return {("a", "s"): 1}

    with pytest.raises(Interrupted) as caught:
        compare(before, lambda _, number: {("a", "s"): number}, ["a"], Limits())
    assert [(row["rounds"], row["checkout"]) for row in caught.value.table] == expected


def test_a_figure_without_a_ratio_is_listed_as_undecided():
    before, after = {("a", "ms"): -1, ("a", "old s"): 1}, {("a", "ms"): 1}
    table = compare(lambda *_: before, lambda *_: after, ["a"], Limits())
    assert [row["verdict"] for row in table] == ["undecided: not above 0", "undecided: missing on one side"]


@pytest.mark.parametrize(
    ("degrees", "risk", "value"), [(5, 0.05, 2.571), (5, 0.001, 6.869), (40, 0.001, 3.551)]
)
def test_critical_values_match_the_published_table(degrees, risk, value):
    assert critical_t(degrees, risk) == pytest.approx(value, rel=1e-3)

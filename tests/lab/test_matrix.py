"""The matrix of who reaches whom, as data and as a table."""

from __future__ import annotations

import re

import pytest
from rich.console import Console

from lab.matrix import Matrix
from lab.probing import Outcome, Probe, Result


def result(source: str, destination: str, outcome: Outcome) -> Result:
    return Result(Probe(source, "/none", "10.0.0.1", 80, "TCP", destination), outcome, 1.0, 1.5)


def matrix() -> Matrix:
    cells = {
        "x/a": {"x/a": Outcome.ALLOWED, "y/b": Outcome.TIMEOUT},
        "y/b": {"x/a": Outcome.REFUSED, "y/b": Outcome.ALLOWED},
    }
    results = {s: {d: result(s, d, outcome) for d, outcome in row.items()} for s, row in cells.items()}
    return Matrix("80", "TCP", results, 0.5)


def test_the_json_form() -> None:
    assert matrix().json() == {
        "port": 80,
        "protocol": "TCP",
        "allowed": {"x/a": {"x/a": True, "y/b": False}, "y/b": {"x/a": False, "y/b": True}},
    }


def test_cells_that_are_not_as_expected_are_named() -> None:
    expected = {"x/a": {"x/a": True, "y/b": True}, "y/b": {"x/a": False, "y/b": False, "z/c": True}}
    assert matrix().differences(expected) == [
        "x/a → y/b should be reached, but: timeout",
        "y/b → y/b should be denied, but: allowed",
        "y/b → z/c was not probed",
    ]
    assert matrix().differences(matrix().allowed()) == []


def test_the_table_shows_each_outcome_and_marks_what_is_wrong() -> None:
    console = Console(width=100, record=True, file=open("/dev/null", "w"))  # noqa: SIM115
    console.print(matrix().table({"x/a": {"y/b": True}}))
    console.print(matrix().legend())
    text = console.export_text()
    assert "✗ wrong" in text
    assert "port closed" in text
    assert "no route" not in text


def test_who_is_refused_where_somebody_listens_is_rejected_by_a_policy() -> None:
    def refused(listening: bool) -> Result:
        return Result(Probe("x/a", "/none", "10.0.0.1", 80, listening=listening), Outcome.REFUSED, 1.0, 1.5)

    shown = Matrix("80", "TCP", {"x/a": {"x/b": refused(True), "x/c": refused(False)}}, 0.5)
    assert shown.legend().plain == "○ port closed   ⊘ rejected by a policy"
    assert shown.allowed() == {"x/a": {"x/b": False, "x/c": False}}


def test_only_an_answer_of_the_right_pod_counts_as_allowed_and_anything_that_came_back_as_passed() -> None:
    outcomes = {outcome: result("a", "b", outcome) for outcome in Outcome}
    assert {o for o, r in outcomes.items() if r.allowed} == {Outcome.ALLOWED}
    assert {o for o, r in outcomes.items() if r.passed} == {Outcome.ALLOWED, Outcome.STRANGER, Outcome.MUTE}


@pytest.mark.parametrize(("count", "length"), [(2, 3), (6, 4), (6, 12), (25, 30), (3, 120)])
def test_no_name_and_no_cell_is_cut_at_80_columns(count: int, length: int) -> None:
    names = [f"shop/{'w' * length}-{number}x" for number in range(count)]
    cells = {s: {d: result(s, d, Outcome.ALLOWED) for d in names} for s in names}
    console = Console(width=80)
    with console.capture() as printed:
        console.print(Matrix(80, "TCP", cells, 0.5).table(width=80))
    text = printed.get()
    assert "…" not in text
    assert text.count("●") == count * count
    assert all(name in re.sub(r"[\s│●]", "", text) for name in names)

"""The reference of feature gates has every gate that a daemon reports."""

from __future__ import annotations

import re

import pytest

from runtime.features import FeatureGates
from tests.docs.pages import DOCS


def entry(name: str) -> tuple[str, str]:
    """Return a gate's line of facts and its description."""
    [found] = re.findall(rf"## {name}\n\n(.+)\n\n(.+)", (DOCS / "reference/feature-gates.md").read_text())
    return found


@pytest.mark.parametrize(("letter", "daemon"), [("A", "antrea-agent"), ("C", "antrea-controller")])
def test_every_gate_has_its_default_component_and_description(letter: str, daemon: str) -> None:
    for gate, enabled in FeatureGates(letter).status():
        facts, description = entry(gate.name)
        assert facts.startswith("Default: on." if enabled else "Default: off."), gate.name
        assert daemon in facts, gate.name
        assert re.match(r"\[?[A-Z].{20}", description), gate.name


def test_special_cases() -> None:
    assert entry("NodeIPAM")[0] == "Default: on. Stage: Beta. Components: antrea-controller."
    assert "antrea-controller" in entry("ExternalNode")[0]
    assert "cannot be turned off" in entry("EndpointSlice")[1]
    assert "Requires [AntreaIPAM]" in entry("SecondaryNetwork")[1]
    assert "`AllAlpha` does not include it" in entry("L7FlowExporter")[1]

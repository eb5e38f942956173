"""The reference of feature gates, from the table in ``runtime.features``."""

from __future__ import annotations

from collections.abc import Iterator

from manual.reference.markdown import anchor, page, table
from runtime.features import GATES, REMOVED, REQUIRES, Gate, Stage

_COMPONENTS = {"A": "antrea-agent", "C": "antrea-controller"}
_INTRODUCTION = """\
A feature gate turns a feature on or off. With [`antctl install`](../get-started/install.md#configuration) or
[Helm](../get-started/helm.md), pass `--set featureGates.NAME=true`. In [a file](configuration/README.md),
write `featureGates: {NAME: true}` for each of the gate's components, and restart them.
`antctl get featuregates` shows the current state.

`AllAlpha` and `AllBeta` set all gates of a stage, except those that you set by name. A gate that the file
omits has its default. An unknown gate, or [one without a value](known-limits.md), causes a
warning. The stages are those of Antrea v2.7."""


def _link(name: str) -> str:
    return f"[{name}](#{anchor(name)})"


def _default(gate: Gate) -> str:
    return "on" if gate.default else "off"


def _stage(gate: Gate) -> str:
    return "GA" if gate.stage is Stage.GA else gate.stage.value.title()


def _entry(gate: Gate) -> Iterator[str]:
    components = [name for letter, name in _COMPONENTS.items() if gate.is_read_by(letter)]
    yield f"## {gate.name}"
    yield f"Default: {_default(gate)}. Stage: {_stage(gate)}. Components: {', '.join(components)}."
    sentences = [gate.description.replace("](docs/", "](../")]
    sentences += [f"Requires {_link(name)}." for name in REQUIRES.get(gate.name, ())]
    if gate.locked:
        sentences.append("This gate cannot be turned off.")
    if gate.name in REMOVED:
        sentences.append("Upstream Antrea has removed this gate, so `AllAlpha` does not include it.")
    yield " ".join(sentences)


def pages() -> dict[str, str]:
    gates = sorted({**GATES, **REMOVED}.values(), key=lambda gate: gate.name.lower())
    rows = [(_link(gate.name), _default(gate), _stage(gate)) for gate in gates]
    summary = table(("Gate", "Default", "Stage"), rows)
    entries = (block for gate in gates for block in _entry(gate))
    return {"feature-gates.md": page("Feature gates", "runtime.features", _INTRODUCTION, summary, *entries)}

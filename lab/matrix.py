"""Probe all Pod pairs concurrently and render the connectivity matrix as a table or JSON."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from rich.console import Group
from rich.table import Table
from rich.text import Text

from lab.inventory import LabPod, probe_between
from lab.probing import Outcome, Prober, Result
from lab.probing.prober import DEFAULT_TIMEOUT

_Look = tuple[str, str, str]  # sign, style, meaning
_LOOKS: dict[Outcome, _Look] = {
    Outcome.ALLOWED: ("●", "bold green", "reached"),
    Outcome.TIMEOUT: ("✗", "bold red", "no answer (dropped)"),
    Outcome.REFUSED: ("○", "yellow", "port closed"),
    Outcome.UNREACHABLE: ("∅", "magenta", "no route, or rejected by a policy"),
    Outcome.STRANGER: ("?", "bold magenta", "another pod answered"),
    Outcome.MUTE: ("…", "bold magenta", "connected, no answer"),
    Outcome.FAILED: ("!", "bold magenta", "could not be probed"),
}
_REJECTED: _Look = ("⊘", "bold red", "rejected by a policy")


def _look(result: Result) -> _Look:
    return _REJECTED if result.rejected else _LOOKS[result.outcome]


@dataclass(frozen=True)
class Matrix:
    """Probe results as ``cells[source][destination]``.

    A cell is absent if the Pods share no IP family or the destination lacks the named port.
    """

    port: int | str
    protocol: str
    cells: Mapping[str, Mapping[str, Result]]
    seconds: float

    def allowed(self) -> dict[str, dict[str, bool]]:
        return {
            source: {destination: result.allowed for destination, result in row.items()}
            for source, row in self.cells.items()
        }

    def json(self) -> dict[str, Any]:
        port = int(self.port) if str(self.port).isdigit() else self.port
        return {"port": port, "protocol": self.protocol, "allowed": self.allowed()}

    def differences(self, expected: Mapping[str, Mapping[str, bool]]) -> list[str]:
        """Return a message for each unexpected or missing result."""
        found = []
        for source, row in expected.items():
            for destination, wanted in row.items():
                result = self.cells.get(source, {}).get(destination)
                if result is None:
                    found.append(f"{source} → {destination} was not probed")
                elif result.allowed != wanted:
                    want = "be reached" if wanted else "be denied"
                    found.append(f"{source} → {destination} should {want}, but: {result.outcome.value}")
        return found

    def table(self, expected: Mapping[str, Mapping[str, bool]] | None = None, width: int = 80) -> Group:
        """Render sources as rows and destinations as columns, highlighting unexpected results.

        Pods are numbered if their names do not fit in ``width``.
        """
        names = list(dict.fromkeys([*self.cells, *(d for row in self.cells.values() for d in row)]))
        corner = f"from ↓  to → {self.protocol} {self.port}"
        rows = [[self._cell(source, name, expected) for name in names] for source in names]
        widest = max((len(cell) for row in rows for cell in row), default=1)
        first = max(map(len, [corner, *names]))
        if (
            first + 2 + sum(max(widest, *map(len, name.replace("/", "/ ").split())) + 3 for name in names)
            <= width
        ):
            return Group(_grid(corner, names, [name.replace("/", "/\n") for name in names], rows))
        numbers = [str(number + 1) for number in range(len(names))]
        digits = len(str(len(names)))
        labels = [f"{number:>{digits}} {name}" for number, name in zip(numbers, names, strict=True)]
        first = min(first + digits + 1, width * 3 // 4)
        step = max(1, (width - first - 2) // (max(widest, digits) + 3))
        parts = [slice(start, start + step) for start in range(0, len(names), step)]
        return Group(*(_grid(corner, labels, numbers[part], [row[part] for row in rows]) for part in parts))

    def _cell(self, source: str, destination: str, expected: Mapping[str, Mapping[str, bool]] | None) -> Text:
        result = self.cells.get(source, {}).get(destination)
        if result is None:
            return Text("·", style="dim")
        sign, style, _ = _look(result)
        if source == destination:
            style = "dim"
        if (
            expected is not None
            and expected.get(source, {}).get(destination, result.allowed) != result.allowed
        ):
            return Text(f"{sign} wrong", style="bold white on red")
        return Text(sign, style=style)

    def legend(self) -> Text:
        used = {_look(result) for row in self.cells.values() for result in row.values()}
        text = Text()
        for look in (*_LOOKS.values(), _REJECTED):
            if look in used:
                sign, style, meaning = look
                text.append(f"{sign} ", style=style)
                text.append(f"{meaning}   ", style="dim")
        text.rstrip()
        return text


def _grid(corner: str, labels: list[str], headings: list[str], rows: list[list[Text]]) -> Table:
    table = Table(pad_edge=False)
    table.add_column(corner, style="cyan", overflow="fold")
    for heading in headings:
        table.add_column(heading, justify="center", header_style="cyan", no_wrap=True)
    for label, row in zip(labels, rows, strict=True):
        table.add_row(label, *row)
    return table


def measure(
    prober: Prober,
    sources: Sequence[LabPod],
    destinations: Sequence[LabPod],
    port: int | str = 80,
    protocol: str = "TCP",
    version: int = 4,
    timeout: float = DEFAULT_TIMEOUT,
) -> Matrix:
    """Probe connectivity from every source Pod to every destination Pod, including itself."""
    pairs = []
    for source in sources:
        for destination in destinations:
            number = destination.port(port, protocol)
            probe = probe_between(source, destination, number, protocol, version) if number else None
            if probe:
                pairs.append((source.full_name, destination.full_name, probe))
    results = prober.probe_all([probe for _, _, probe in pairs], timeout)
    cells: dict[str, dict[str, Result]] = {}
    for (source_key, destination_key, _), result in zip(pairs, results, strict=True):
        cells.setdefault(source_key, {})[destination_key] = result
    seconds = max((r.ended_at for r in results), default=0.0) - min((r.sent_at for r in results), default=0.0)
    return Matrix(port, protocol, cells, seconds)

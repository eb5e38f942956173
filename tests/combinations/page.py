"""Write the tables of docs/concepts/combinations.md: python -m tests.combinations.page"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from lab.directory import FAMILIES, TRAFFIC_MODES
from tests.combinations.catalog import CATALOG, REFUSAL_KINDS, is_covered

PAGE = Path(__file__).parents[2] / "docs" / "concepts/combinations.md"
MARKER = "<!-- `make generate` writes the rest of this page from tests/combinations/catalog.yaml. -->\n"
TITLES = {
    **{name: feature.title for name, feature in CATALOG.features.items()},
    **{mode: f"`{mode}`" for mode in TRAFFIC_MODES},
    "ipv4": "IPv4",
    "ipv6": "IPv6",
    "dual": "Dual-stack",
}


def generated() -> str:
    """Return the page, with its introduction unchanged."""
    refusals = [
        [TITLES[each.feature], _titles(each.others), REFUSAL_KINDS[each.by], f"`{each.message}`"]
        for each in CATALOG.refusals
    ]
    gates = [[", ".join(f"`{name}`" for name in names), why] for why, names in CATALOG.other_gates.items()]
    columns = ["Feature", *(TITLES[each] for each in (*TRAFFIC_MODES, *FAMILIES)), "Not with"]
    return (
        PAGE.read_text().partition(MARKER)[0]
        + MARKER
        + _section("What works together", columns, map(_row, CATALOG.features))
        + _section("Unsupported pairs", ["Feature", "With", "Result", "The message contains"], refusals)
        + _section("Feature gates that are not tested in pairs", ["Gates", "Reason"], gates)
    )


def _row(name: str) -> list[str]:
    feature = CATALOG.features[name]
    cells = {each: "yes" if is_covered(name, each) else "**no**" for each in (*TRAFFIC_MODES, *FAMILIES)}
    if feature.ipv4_only and is_covered(name, "dual"):
        cells["dual"] = "IPv4 only"
    conflicts = _titles(other for other in CATALOG.features if not is_covered(name, other))
    return [f"[{feature.title}]({feature.page})", *cells.values(), conflicts]


def _titles(choices: Iterable[str]) -> str:
    return ", ".join(TITLES[each] for each in choices) or "–"


def _section(heading: str, columns: list[str], rows: Iterable[list[str]]) -> str:
    lines = (f"| {' | '.join(row)} |\n" for row in (columns, ["---"] * len(columns), *rows))
    return f"\n## {heading}\n\n{''.join(lines)}"


if __name__ == "__main__":
    PAGE.write_text(generated())

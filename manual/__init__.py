"""Tools that write the manual's reference and build its site. They are not installed with the product."""

from pathlib import Path

ROOT = Path(__file__).parents[1]
DOCS = ROOT / "docs"

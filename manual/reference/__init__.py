"""Write the reference pages from the code: python -m manual.reference

Each generator is a module with a function ``pages() -> dict[str, str]``, which returns Markdown text by its
path in docs/reference.
"""

from importlib import import_module
from pathlib import Path

from manual import DOCS
from manual.reference.markdown import GENERATED

GENERATORS = ("commands", "configuration", "drops", "gates", "metrics", "resources")
REFERENCE = DOCS / "reference"


def generate() -> dict[Path, str]:
    # The generators import the whole product, which other users of this package do not need.
    modules = [import_module(f"{__name__}.{name}") for name in GENERATORS]
    return {REFERENCE / name: text for module in modules for name, text in module.pages().items()}


def generated_files() -> list[Path]:
    return [path for path in REFERENCE.rglob("*.md") if GENERATED.encode() in path.read_bytes()]

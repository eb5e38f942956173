"""Write the reference pages from the code: python -m manual.reference

Each generator is a module with a function ``pages() -> dict[str, str]``, which returns Markdown text by its
path in docs/reference.
"""

from importlib import import_module
from pathlib import Path

from manual import DOCS

GENERATORS = ("commands", "configuration", "gates", "metrics", "resources")


def generate(generator: str) -> dict[Path, str]:
    pages = import_module(f"{__name__}.{generator}").pages()
    return {DOCS / "reference" / name: text for name, text in pages.items()}

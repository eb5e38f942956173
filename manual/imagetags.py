"""Write this version into the image tags of the manual's examples: python -m manual.imagetags"""

import re
from pathlib import Path

from manual import DOCS, ROOT
from runtime.files import replace_file
from runtime.version import VERSION

# The tag follows a colon, or is the next key in the values of Helm or kustomize.
_TAG = re.compile(r"(registry\.example/antrea-py(?::|,?\s*(?:image\.tag=|tag: |newTag: )))\d+(?:\.\w+)+")


def outdated() -> dict[Path, str]:
    """Return the expected text of each page that has the tag of another version."""
    pages = {path: path.read_text("utf-8") for path in (ROOT / "README.md", *DOCS.rglob("*.md"))}
    return {path: new for path, text in pages.items() if (new := _TAG.sub(rf"\g<1>{VERSION}", text)) != text}


if __name__ == "__main__":
    for page, expected in outdated().items():
        replace_file(page, expected.encode(), None)

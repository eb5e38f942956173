"""Write the generated pages of the manual's reference."""

import argparse
import sys

from manual.reference import generate, generated_files
from runtime.files import replace_file


def main() -> None:
    argparse.ArgumentParser(prog="python -m manual.reference", description=__doc__).parse_args()
    pages = generate()
    for path, text in pages.items():
        try:
            path.parent.mkdir(exist_ok=True)
            replace_file(path, text.encode(), None)
        except OSError as error:
            sys.exit(
                f"cannot write {path}: {error.strerror}. Remove the cause and run `make generate` again."
            )
    if stale := sorted(generated_files() - pages.keys()):
        sys.exit("\n".join(f"{path} is marked as generated, but has no source: delete it" for path in stale))


if __name__ == "__main__":
    main()

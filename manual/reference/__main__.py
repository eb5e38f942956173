"""The command line: python -m manual.reference [GENERATOR...]"""

import sys

from manual.reference import GENERATORS, generate

for name in sys.argv[1:] or GENERATORS:
    for path, text in generate(name).items():
        path.parent.mkdir(exist_ok=True)
        path.write_text(text, encoding="utf-8")

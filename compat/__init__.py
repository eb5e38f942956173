"""Keep the names of released versions working after they have been moved or renamed. Using one warns.

`compat.renames` is the table. Importing this package installs the import hook that applies it, so each
top-level package with a row in the table imports it.
"""

import sys

from compat.finder import RenameFinder

sys.meta_path.insert(0, RenameFinder())

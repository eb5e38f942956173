"""The import hook that resolves old module names, and adds old names to the modules that had them."""

from __future__ import annotations

import importlib.util
import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, ModuleType

from compat.aliases import add_aliases
from compat.deprecation import warn_renamed
from compat.renames import MODULES, NAMES


def current_module(name: str) -> str:
    """Return a module's current name. A row for a package also covers the modules in it."""
    prefix = name
    while prefix:
        if prefix in MODULES:
            return MODULES[prefix] + name[len(prefix) :]
        prefix = prefix.rpartition(".")[0]
    return name


class RenameFinder:
    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if name in NAMES:
            spec = PathFinder.find_spec(name, path)
            if spec is not None and spec.origin is not None:
                spec.loader = _AliasingLoader(name, spec.origin)
            return spec
        current = current_module(name)
        spec = importlib.util.find_spec(current) if current != name else None
        if spec is None or spec.origin is None:
            return None
        is_package = spec.submodule_search_locations is not None
        return ModuleSpec(name, _MovedLoader(current, spec.origin), origin=spec.origin, is_package=is_package)


class _AliasingLoader(SourceFileLoader):
    """Loads a module as usual, then adds its old names."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        add_aliases(module, NAMES[self.name])


class _MovedLoader(SourceFileLoader):
    """Resolves an old module name to the current module, ``self.name``."""

    def exec_module(self, module: ModuleType) -> None:
        current, old_name = import_module(self.name), module.__name__
        warn_renamed(old_name, self.name)
        if not hasattr(module, "__path__"):
            sys.modules[old_name] = current
            return

        # An old package stays an object of its own, because its modules may have moved to several places.
        def forward(attribute: str) -> object:
            child = f"{old_name}.{attribute}"
            return import_module(child) if child in MODULES else getattr(current, attribute)

        vars(module)["__getattr__"] = forward

    def get_code(self, fullname: str) -> CodeType | None:
        """Support ``python -m OLD_NAME``."""
        return super().get_code(self.name)

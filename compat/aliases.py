"""Add the old names of functions, classes and their members to a module. Each use of one warns."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from importlib import import_module
from inspect import getattr_static
from types import ModuleType
from typing import Any

from compat.deprecation import warn_renamed

Warn = Callable[[], None]


def add_aliases(module: ModuleType, names: Mapping[str, str]) -> None:
    """Add a module's old names to it as aliases. ``names`` is its entry in `compat.renames.NAMES`."""
    members: dict[str, dict[str, str]] = {}
    aliases: dict[str, _OldAttribute] = {}
    for old, target in names.items():
        owner, _, member = old.rpartition(".")
        home, _, new = target.rpartition(":")
        if owner and not home:
            members.setdefault(owner, {})[member] = new
            continue
        home = home or module.__name__
        warn = partial(warn_renamed, f"{module.__name__}.{old}", f"{home}.{new}")
        if owner:
            setattr(getattr(module, owner), member, _MovedMethod(home, new, warn))
        else:
            aliases[old] = _OldGlobal(home, new, warn)
    for owner, renamed in members.items():
        _alias_members(getattr(module, owner), renamed)
    if aliases:

        def public_names(_: ModuleType) -> list[str]:
            """Return the names for ``from module import *``."""
            current = vars(module).get("__all__") or [name for name in vars(module) if name[0] != "_"]
            return [*current, *aliases]

        # Unlike a module's __getattr__, descriptors also forward assignments: agent.features.FEATURES += ...
        module.__class__ = type(
            "ModuleWithAliases", (ModuleType,), {**aliases, "__all__": property(public_names)}
        )


class _OldAttribute:
    """The old name of an attribute. Reading, assigning and deleting it act on the new name."""

    def __init__(self, new: str, warn: Warn) -> None:
        self.new, self.warn = new, warn

    def holder(self, instance: object) -> object:
        """Return the object that has the new name."""
        return instance

    def __get__(self, instance: object, owner: type) -> object:
        if instance is None:
            return self
        self.warn()
        return getattr(self.holder(instance), self.new)

    def __set__(self, instance: object, value: object) -> None:
        self.warn()
        setattr(self.holder(instance), self.new, value)

    def __delete__(self, instance: object) -> None:
        delattr(self.holder(instance), self.new)


class _OldGlobal(_OldAttribute):
    """The old name of something in the module ``home``.

    That module is imported only on first use, so that the alias adds no dependency between layers.
    """

    def __init__(self, home: str, new: str, warn: Warn) -> None:
        super().__init__(new, warn)
        self.home = home

    def __set_name__(self, owner: type, name: str) -> None:
        self.old = name

    def holder(self, instance: object) -> object:
        return import_module(self.home)

    def __set__(self, instance: object, value: object) -> None:
        super().__set__(instance, value)
        if self.old in vars(instance):  # the old module imports the name for its own use
            vars(instance)[self.old] = value


class _OldMethod(_OldAttribute):
    """The old name of one class's method."""

    def __init__(self, new: str, warn: Warn, method: Any) -> None:
        super().__init__(new, warn)
        self.method = method

    def __get__(self, instance: object, owner: type) -> object:
        self.warn()
        # Looking up the new name instead would make super().old() call the subclass again.
        return getattr(instance, "__dict__", {}).get(self.new) or self.method.__get__(instance, owner)


class _MovedMethod:
    """A method that is now the function ``new`` in the module ``home``."""

    def __init__(self, home: str, new: str, warn: Warn) -> None:
        self.home, self.new, self.warn = home, new, warn

    def __get__(self, instance: object, owner: type) -> object:
        self.warn()
        return getattr(import_module(self.home), self.new).__get__(instance, owner)


def _alias_members(owner: Any, renamed: Mapping[str, str]) -> None:
    """Make both names of each member equivalent, also in subclasses that override only one of them."""
    own_hook = vars(owner).get("__init_subclass__")
    path = f"{owner.__module__}.{owner.__qualname__}"
    warn = {old: partial(warn_renamed, f"{path}.{old}", f"{path}.{new}") for old, new in renamed.items()}

    def alias(cls: type, old: str, new: str) -> None:
        member = getattr_static(cls, new, None)
        is_method = hasattr(member, "__get__") and not hasattr(member, "__set__")
        setattr(cls, old, _OldMethod(new, warn[old], member) if is_method else _OldAttribute(new, warn[old]))

    def init_subclass(cls: type, /, **options: Any) -> None:
        hook = own_hook.__get__(None, cls) if own_hook else super(owner, cls).__init_subclass__
        hook(**options)
        for old, new in renamed.items():
            # The class itself or a mixin may define the member. With both names there is nothing to add.
            base = next(each for each in cls.__mro__ if old in vars(each) or new in vars(each))
            if base is not owner and (old in vars(base)) != (new in vars(base)):
                if old in vars(base):
                    warn[old]()
                setattr(cls, new, vars(base)[old if old in vars(base) else new])
                alias(cls, old, new)

    for old, new in renamed.items():
        alias(owner, old, new)
    owner.__init_subclass__ = classmethod(init_subclass)

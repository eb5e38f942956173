"""Add the old names of functions, classes and their members to a module."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from importlib import import_module
from inspect import getattr_static
from types import ModuleType
from typing import Any


def add_aliases(module: ModuleType, names: Mapping[str, str]) -> None:
    """Add a module's old names to it as aliases. ``names`` is its entry in `compat.renames.NAMES`."""
    members: dict[str, dict[str, str]] = {}
    moved: dict[str, property] = {}
    for old, new in names.items():
        owner, _, member = old.rpartition(".")
        if owner:
            members.setdefault(owner, {})[member] = new
        elif ":" not in new:
            setattr(module, old, getattr(module, new))
        elif old not in vars(module):
            moved[old] = _moved_name(*new.split(":"))
    for owner, renamed in members.items():
        _alias_members(getattr(module, owner), renamed)
    if moved:
        # Unlike a module's __getattr__, properties also forward assignments: agent.features.FEATURES += ...
        module.__class__ = type("ModuleWithAliases", (ModuleType,), moved)


def _moved_name(home: str, name: str) -> property:
    """Return a property that forwards to ``name`` in the module ``home``.

    That module is imported only on first use, so that the alias adds no dependency between layers.
    """
    return _forwarding_property(name, lambda _: import_module(home))


def _forwarding_property(name: str, target: Callable[[object], object] = lambda self: self) -> property:
    return property(
        lambda self: getattr(target(self), name), lambda self, value: setattr(target(self), name, value)
    )


class _OldMethod:
    """The old name of one class's method. Assigning to it on an instance replaces the new name."""

    def __init__(self, new: str, method: Any) -> None:
        self.new, self.method = new, method

    def __get__(self, instance: object, owner: type) -> object:
        # Looking up the new name instead would make super().old() call the subclass again.
        return getattr(instance, "__dict__", {}).get(self.new) or self.method.__get__(instance, owner)

    def __set__(self, instance: object, value: object) -> None:
        setattr(instance, self.new, value)


def _alias_members(owner: Any, renamed: Mapping[str, str]) -> None:
    """Make both names of each member equivalent, also in subclasses that override only one of them."""
    own_hook = vars(owner).get("__init_subclass__")

    def alias(cls: type, old: str, new: str) -> None:
        member = getattr_static(cls, new, None)
        is_method = hasattr(member, "__get__") and not hasattr(member, "__set__")
        setattr(cls, old, _OldMethod(new, member) if is_method else _forwarding_property(new))

    def init_subclass(cls: type, /, **options: Any) -> None:
        hook = own_hook.__get__(None, cls) if own_hook else super(owner, cls).__init_subclass__
        hook(**options)
        for old, new in renamed.items():
            # The class itself or a mixin may define the member. With both names there is nothing to add.
            base = next(each for each in cls.__mro__ if old in vars(each) or new in vars(each))
            if base is not owner and (old in vars(base)) != (new in vars(base)):
                setattr(cls, new, vars(base)[old if old in vars(base) else new])
                alias(cls, old, new)

    for old, new in renamed.items():
        alias(owner, old, new)
    owner.__init_subclass__ = classmethod(init_subclass)

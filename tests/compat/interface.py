"""Describe the Python interface of a source tree, and compare two such descriptions.

Names are resolved by importing them, as a program does, so the aliases of `compat` apply. The interpreters of
releases import this file too, so it must not import the project.
"""

from __future__ import annotations

import ast
import functools
import inspect
import pkgutil
from collections.abc import Iterator, Mapping
from inspect import Parameter
from pathlib import Path
from typing import Any, TypedDict

import msgspec

OPTIONAL_LIBRARIES = ("botocore", "nicegui")


class Arguments(TypedDict):
    positional: list[str]
    keywords: list[str]
    required: list[str]
    variadic: list[str]  # "*args" and "**kwargs"


class Description(TypedDict, total=False):
    kind: str
    unbound: bool  # whether it is a method that needs an instance
    arguments: Arguments
    fields: list[str]  # the result of unpacking an instance


Interface = Mapping[str, Description | None]


def public_names(tree: Path) -> Iterator[str]:
    """Yield each module, class, function, method, constant and field, as ``module:Class.member``."""
    for path in sorted(tree.rglob("*.py")):
        module = ".".join(path.relative_to(tree).with_suffix("").parts).removesuffix(".__init__")
        if "._" not in module:
            yield f"{module}:"
            yield from _defined(ast.parse(path.read_bytes()), f"{module}:")


def _defined(node: ast.Module | ast.ClassDef, prefix: str) -> Iterator[str]:
    for child in node.body:
        match child:
            case ast.ClassDef(name) | ast.FunctionDef(name) | ast.AsyncFunctionDef(name):
                names = [name]
            case ast.AnnAssign(ast.Name(name)):
                names = [name]
            case ast.Assign([ast.Name("__all__")], exported):
                names = ast.literal_eval(exported)
            case ast.Assign(targets):
                parts = [part for target in targets for part in getattr(target, "elts", [target])]
                names = [part.id for part in parts if isinstance(part, ast.Name)]
            case _:
                continue
        for name in names:
            if not name.startswith("_") or name == "__call__":
                yield prefix + name
                if isinstance(child, ast.ClassDef):
                    yield from _defined(child, f"{prefix}{name}.")


def describe(name: str) -> Description | None:
    """Describe the object that a name resolves to, or return None if there is none."""
    path, member = _split(name)
    try:
        owner = pkgutil.resolve_name(path)
    except (AttributeError, ImportError) as error:
        return {} if error.name in OPTIONAL_LIBRARIES else None
    if not member:
        return {"kind": "module"}
    if not hasattr(owner, member):  # a field without a default is only an annotation
        annotated = any(member in inspect.get_annotations(base) for base in getattr(owner, "__mro__", ()))
        return {"kind": "attribute"} if annotated else None
    value = getattr(owner, member)
    found: Description = {"kind": _kind(value)}
    if found["kind"] == "attribute":
        return found
    if inspect.isclass(value):
        if hasattr(value, "__getitem__") and hasattr(value, "__match_args__"):
            found["fields"] = list(value.__match_args__)
    elif inspect.isclass(owner) and not inspect.ismethod(value):
        stored = inspect.getattr_static(owner, member)
        if not isinstance(getattr(stored, "method", stored), staticmethod):  # an alias holds the method
            found["unbound"], value = True, functools.partial(value, None)
    return found | {"arguments": _arguments(value)}


def _split(name: str) -> tuple[str, str]:
    """Return the name of the enclosing module or class, and the rest."""
    module, _, qualified = name.partition(":")
    path, _, member = qualified.rpartition(".")
    return f"{module}:{path}", member


def _kind(value: Any) -> str:
    if inspect.isclass(value):
        return "class"
    if not callable(value) or not inspect.isroutine(inner := inspect.unwrap(value)):
        return "attribute"  # to its reader, a property is the same
    if inspect.iscoroutinefunction(value) or inspect.iscoroutinefunction(inner):
        return "async function"
    return "async generator" if inspect.isasyncgenfunction(inner) else "function"


def _arguments(value: Any) -> Arguments:
    if inspect.isclass(value) and issubclass(value, msgspec.Struct):
        # inspect.signature fails if a Struct's annotations name types that only the type checker imports.
        fields = list(value.__struct_fields__)
        defaults = dict(zip(reversed(fields), reversed(value.__struct_defaults__), strict=False))
        required = [name for name in fields if defaults.get(name, msgspec.NODEFAULT) is msgspec.NODEFAULT]
        return Arguments(positional=[*value.__match_args__], keywords=fields, required=required, variadic=[])
    try:
        parameters = list(inspect.signature(value).parameters.values())
    except ValueError:  # a built-in constructor, such as Exception's
        parameters = [Parameter("args", Parameter.VAR_POSITIONAL)]
    stars = {Parameter.VAR_POSITIONAL: "*args", Parameter.VAR_KEYWORD: "**kwargs"}
    named = [each for each in parameters if each.kind not in stars]
    return Arguments(
        positional=[each.name for each in named if each.kind is not Parameter.KEYWORD_ONLY],
        keywords=[each.name for each in named if each.kind is not Parameter.POSITIONAL_ONLY],
        required=[each.name for each in named if each.default is Parameter.empty],
        variadic=[text for kind, text in stars.items() if any(each.kind is kind for each in parameters)],
    )


def breaks(released: Interface, current: Interface) -> Iterator[str]:
    """Yield a line for each name that a program cannot use as it did with the release."""
    for name, old in released.items():
        owner, member = _split(name)
        if (new := current[name]) is None:
            if not member or current[owner] is not None:
                yield f"{name} is missing"
        elif old and new and (found := list(_differences(old, new))):
            yield f"{name} {'; '.join(found)}"


def _differences(old: Description, new: Description) -> Iterator[str]:
    if old["kind"] != new["kind"]:
        yield f"changed from {old['kind']} to {new['kind']}"
        return
    if new.get("unbound") and not old.get("unbound"):
        yield "needs an instance"
    if "fields" in old and old["fields"] != (fields := new.get("fields", [])):
        count = len(old["fields"])
        grew = fields[:count] == old["fields"]
        yield f"has more tuple fields: {', '.join(fields[count:])}" if grew else "does not unpack as before"
    if "arguments" in old:
        yield from _argument_differences(old["arguments"], new["arguments"])


def _argument_differences(old: Arguments, new: Arguments) -> Iterator[str]:
    accepted = new["keywords"] + new["variadic"]
    if lost := [name for name in old["keywords"] + old["variadic"] if name not in accepted]:
        yield f"does not accept {', '.join(lost)}"
    if required := [name for name in new["required"] if name not in old["required"]]:
        yield f"requires {', '.join(required)}"
    before, after = (each["positional"] + ["*args"] * ("*args" in each["variadic"]) for each in (old, new))
    if moved := [name for at, name in enumerate(before) if name not in lost and after[at : at + 1] != [name]]:
        yield f"moved the positional arguments from {moved[0]} on"

"""Reduce JSON output to its keys and their types, and find those that a reader would miss."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

RECORD = Path(__file__).with_name("released-keys.json")  # by command, the keys that releases have printed
MAPS = ("annotations", "flowTable", "labels", "managedFields")  # their keys are data


def keys_of(text: str) -> set[str]:
    """Return lines such as ``.changes[].port int``, with a final ``?`` if only some objects have the key.

    ``text`` is a JSON document, or has one on each line. Raises ValueError.
    """
    try:
        documents = [json.loads(text)]
    except ValueError:
        documents = [json.loads(line) for line in text.splitlines()]
    return set(_keys("", documents))


def _keys(path: str, values: list[Any], optional: bool = False) -> Iterator[str]:
    if not values:
        return
    yield f"{path or '.'} {'|'.join(sorted({type(each).__name__ for each in values}))}{'?' * optional}"
    if path.rpartition(".")[2] not in MAPS:
        yield from _keys(f"{path}[]", [item for each in values if isinstance(each, list) for item in each])
        objects = [each for each in values if isinstance(each, dict)]
        for key in set().union(*objects):
            found = [each[key] for each in objects if key in each]
            yield from _keys(f"{path}.{key}", found, len(found) < len(objects))


def lost(released: Iterable[str], current: set[str]) -> list[str]:
    """Return the released keys that are gone, have another type, or are no longer in every object."""
    return sorted(key for key in released if not current & {key, key.removesuffix("?")})


def recorded() -> dict[str, list[str]]:
    return json.loads(RECORD.read_text())

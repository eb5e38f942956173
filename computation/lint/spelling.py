"""Find the known label that a selector was probably meant to have."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable
from difflib import get_close_matches
from typing import Final

_NAME_KEYS: Final = ("app", "app.kubernetes.io/name", "k8s-app", "name")  # easily confused
_NEIGHBORS: Final = 8  # on each side in alphabetical order, to look for the nearest label among
_WORD: Final = re.compile(r"[a-z]+|[0-9]+")


class Vocabulary:
    """Some labels, as ``key=value``. The time for a query does not grow with their number."""

    def __init__(self, labels: Iterable[str]) -> None:
        self._sorted = sorted(set(labels))
        self._by_variant: dict[str, list[str]] = defaultdict(list)
        for label in self._sorted:
            for variant in _variants(label):
                self._by_variant[variant].append(label)

    def correction(self, label: str) -> str | None:
        """Return the label of which this one is a misspelling, if there is one."""
        key, _, value = label.partition("=")
        synonyms = [f"{each}={value}" for each in _NAME_KEYS if key in _NAME_KEYS]
        variants = _variants(label).union(map(_squeezed, synonyms))
        similar = {each for variant in variants for each in self._by_variant.get(variant, ())} - {label}
        return min((each for each in similar if each in synonyms or _is_typo(label, each)), default=None)

    def nearest(self, label: str) -> str | None:
        """Return a similar label with the same key, if there is one."""
        at, key = bisect_left(self._sorted, label), label[: label.index("=") + 1]
        nearby = self._sorted[max(at - _NEIGHBORS, 0) : at + _NEIGHBORS]
        values = [each.removeprefix(key) for each in nearby if each.startswith(key) and each != label]
        return next((key + each for each in get_close_matches(label.removeprefix(key), values, 1, 0)), None)


def _squeezed(label: str) -> str:
    return "".join(_WORD.findall(label.lower()))


def _variants(label: str) -> set[str]:
    """Return the label without each of its letters. Labels that are one edit apart share a variant."""
    text = _squeezed(label)
    return {text, *(text[:at] + text[at + 1 :] for at, letter in enumerate(text) if letter.isalpha())}


def _is_typo(written: str, known: str) -> bool:
    """Tell a typo from a sibling's name, such as team-a and team-b, for labels that share a variant."""
    if _squeezed(written) == _squeezed(known):
        return True
    ours, theirs = _WORD.findall(written.lower()), _WORD.findall(known.lower())
    if len(ours) != len(theirs):
        return False
    a, b = next(pair for pair in zip(ours, theirs, strict=True) if pair[0] != pair[1])
    if len(a) != len(b):
        return min(len(a), len(b)) >= 2
    return sorted(a) == sorted(b) or (len(a) >= 5 and sum(x != y for x, y in zip(a, b, strict=True)) == 1)

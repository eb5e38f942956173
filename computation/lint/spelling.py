"""Find the known label or name that a user probably meant. `is_close` is the one rule for suggestions."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable
from typing import Final

_NAME_KEYS: Final = ("app", "app.kubernetes.io/name", "k8s-app", "name")  # easily confused
_NEIGHBORS: Final = 8  # on each side in alphabetical order, to look for the nearest label among
_WORD: Final = re.compile(r"[a-z]+|[0-9]+")
_SERIES: Final = (frozenset("abc"), frozenset("xyz"))  # last letters that number things, as in zonea


def is_close(written: str, known: str) -> bool:
    """Return whether one text is a typo of the other, or its long form, such as postgresql or redis-server.

    Texts that differ in a number or a short word are siblings, not close: v1 and v2, app-a and app-b.
    """
    return is_typo(written, known) or _is_extended(*sorted((_words(written), _words(known)), key=_length))


def closest(written: str, known: Iterable[str]) -> str | None:
    """Return the best of the other texts that are close, if there is one."""
    close = (each for each in known if each != written and is_close(written, each))
    return min(close, key=lambda each: (not is_typo(written, each), len(each), each), default=None)


def is_typo(written: str, known: str) -> bool:
    """Return whether two texts differ only in case and punctuation, or by one slip in one word."""
    ours, theirs = _words(written), _words(known)
    if "".join(ours) == "".join(theirs):
        return bool(ours)
    if (pair := _differing_words(ours, theirs)) is None or not "".join(pair).isalpha():
        return False
    short, long = sorted(pair, key=len)
    if len(short) < len(long):  # db and pdb are different words, but dbb is not one
        return short in _deletions(long) and len(short) >= (2 if set(short) == set(long) else 3)
    if sorted(short) == sorted(long):
        return not _deletions(short).isdisjoint(_deletions(long))
    if short[:-1] == long[:-1] and any({short[-1], long[-1]} <= each for each in _SERIES):
        return False
    return len(short) >= 5 and sum(a != b for a, b in zip(short, long, strict=True)) == 1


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
        return min((each for each in similar if each in synonyms or is_typo(label, each)), default=None)

    def nearest(self, label: str) -> str | None:
        """Return a label with the same key and a close value, if there is one."""
        at, key = bisect_left(self._sorted, label), label[: label.index("=") + 1]
        nearby = self._sorted[max(at - _NEIGHBORS, 0) : at + _NEIGHBORS]
        value = closest(
            label.removeprefix(key), (each[len(key) :] for each in nearby if each.startswith(key))
        )
        return value and key + value


def _words(text: str) -> list[str]:
    return _WORD.findall(text.lower())


def _squeezed(text: str) -> str:
    return "".join(_words(text))


def _length(words: list[str]) -> int:
    return sum(map(len, words))


def _deletions(text: str) -> set[str]:
    return {text[:at] + text[at + 1 :] for at, letter in enumerate(text) if letter.isalpha()}


def _variants(label: str) -> set[str]:
    """Return the label without each of its letters. Labels that are one edit apart share a variant."""
    text = _squeezed(label)
    return {text, *_deletions(text)}


def _differing_words(ours: list[str], theirs: list[str]) -> tuple[str, str] | None:
    """Return the only pair of words in which two texts differ, if that is all."""
    pairs = [(a, b) for a, b in zip(ours, theirs, strict=False) if a != b]
    return pairs[0] if len(ours) == len(theirs) and len(pairs) == 1 else None


def _is_extended(short: list[str], long: list[str]) -> bool:
    if pair := _differing_words(short, long):
        stem, word = pair
        return word.isalpha() and word.startswith(stem) and len(stem) >= max(5, len(word) * 2 / 3)
    *common, added = long or [""]
    return common == short and _length(short) >= 4 and len(added) >= 3 and added.isalpha()

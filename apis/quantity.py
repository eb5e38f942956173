"""Kubernetes' quantities: numbers with a suffix, such as ``500k``, ``1.5Gi`` or ``1e3``."""

from __future__ import annotations

import re
from decimal import ROUND_UP, Decimal
from typing import Final

FORMAT: Final = "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
SUFFIX: Final = "unable to parse quantity's suffix"

# What the parser reads, which is not quite what its message says: a bare sign or a bare dot counts as zero.
_QUANTITY: Final = re.compile(r"[+-]?[0-9]*(?:\.[0-9]*)?(?P<suffix>[eEinumkKMGTP]*[-+]?[0-9]*)")
_EXPONENT: Final = re.compile(r"[eE][-+]?[0-9]+")
_LONGEST_EXPONENT: Final = 18  # digits that fit 64 bits in any case
_SUFFIXES: Final = frozenset(
    ("n", "u", "m", "", "k", "M", "G", "T", "P", "E", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei")
)

_DECIMAL: Final = {"n": -9, "u": -6, "m": -3, "": 0, "k": 3, "M": 6, "G": 9, "T": 12, "P": 15, "E": 18}
_LARGEST: Final = Decimal((1 << 63) - 1)
_MAX_EXPONENT: Final = 1000  # more digits than an object can have in front of it


def problem_with_quantity(text: str) -> str | None:
    """Return Kubernetes' error message for an invalid quantity, or None if it is valid."""
    match = _QUANTITY.fullmatch(text)
    if match is None or not text:
        return FORMAT
    suffix = match["suffix"]
    if suffix in _SUFFIXES:
        return None
    if _EXPONENT.fullmatch(suffix) and len(suffix.lstrip("eE+-").lstrip("0")) <= _LONGEST_EXPONENT:
        return None
    return SUFFIX


def whole(text: str) -> int:
    """Return the quantity as an integer, rounded up. Raises ValueError with `problem_with_quantity`.

    The result is capped at 64 bits, as in Kubernetes, and a huge exponent takes no extra time.
    """
    problem = problem_with_quantity(text)
    if problem is not None:
        raise ValueError(problem)
    suffix = text.lstrip("+-0123456789.")
    digits = text[: len(text) - len(suffix)]
    number = Decimal(digits) if digits.strip("+-.") else Decimal()
    if suffix[:1] in ("e", "E") and len(suffix) > 1 and suffix != "Ei":
        exponent = max(-_MAX_EXPONENT, min(_MAX_EXPONENT, int(suffix[1:])))
    elif suffix.endswith("i"):
        number, exponent = number * 1024 ** (1 + "KMGTPE".index(suffix[0])), 0
    else:
        exponent = _DECIMAL[suffix]
    number = max(-_LARGEST, min(_LARGEST, number.scaleb(exponent)))  # before it becomes an int of many digits
    return int(number.to_integral_value(ROUND_UP))

"""Decide which domain names a flow record may carry. Pods choose these names, so they are untrusted."""

from __future__ import annotations

import re

MAX_LENGTH = 253
_NAME = re.compile(r"(?:[a-z0-9_-]{1,63}\.)+(?![0-9]+\Z)[a-z0-9_-]{1,63}")


def is_domain_name(text: str) -> bool:
    """Return whether the text is a lowercase name of two or more labels, without the final dot.

    Such a name cannot be mistaken for an address, a wildcard or a Pod with its Namespace.
    """
    return len(text) <= MAX_LENGTH and _NAME.fullmatch(text) is not None


def domain_pattern(text: str) -> str:
    """Normalize a filter such as ``Example.com.`` or ``*.example.com``. Return "" for other text."""
    pattern = text.lower().removesuffix(".")
    return pattern if is_domain_name(re.sub(r"^\*\.", "x.", pattern)) else ""

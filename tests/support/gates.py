"""The difference between our feature gates and recordings of upstream's."""

import re


def with_our_defaults(table: str) -> str:
    """Adjust a recorded table of ``antctl get featuregates``."""
    return re.sub(r"(PreferSameTrafficDistribution +)Disabled", r"\1Enabled ", table)

import compat  # noqa: F401  # keeps the names of released versions importable

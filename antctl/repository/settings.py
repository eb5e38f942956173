"""What a user tells the policy checks about manifests that the files themselves do not say."""

from __future__ import annotations

from collections.abc import Mapping
from fnmatch import fnmatchcase
from types import MappingProxyType
from typing import Final, NamedTuple

from computation.reachability.rules import Net


class Settings(NamedTuple):
    """The values of ``--exclude``, ``--var``, ``--pod-cidr`` and ``--service-cidr``."""

    excluded: tuple[str, ...] = ()
    variables: Mapping[str, str] = MappingProxyType({})
    pod_ranges: tuple[Net, ...] = ()
    service_ranges: tuple[Net, ...] = ()

    def excludes(self, subject: str) -> bool:
        """Return whether a pattern matches a relative path or another subject, or its beginning."""
        # `..` is no name, so that `.*` does not match all that is outside the named folder.
        return any(
            _matches(subject, each)
            for each in self.excluded
            if each.startswith("..") or not subject.startswith("..")
        )

    def excludes_object(self, subject: str) -> bool:
        """Return whether a pattern that starts with a kind matches KIND/NAMESPACE/NAME, or its beginning."""
        return any(_matches(subject, each) for each in self.excluded if each[:1].isupper())


def _matches(subject: str, pattern: str) -> bool:
    return fnmatchcase(subject, pattern) or fnmatchcase(subject, f"{pattern}/*")


DEFAULTS: Final = Settings()

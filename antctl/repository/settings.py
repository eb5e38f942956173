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
        """Return whether a pattern matches a relative path or KIND/NAMESPACE/NAME, or its beginning."""
        return any(
            fnmatchcase(subject, pattern) or fnmatchcase(subject, f"{pattern}/*") for pattern in self.excluded
        )


DEFAULTS: Final = Settings()

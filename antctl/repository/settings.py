"""What a user tells the policy checks about manifests that the files themselves do not say."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from fnmatch import fnmatchcase
from types import MappingProxyType
from typing import Final, NamedTuple

from computation.reachability.rules import Net


class Settings(NamedTuple):
    """The values of ``--exclude``, ``--var``, ``--pod-cidr`` and ``--service-cidr``.

    ``matched`` collects the patterns that have excluded something.
    """

    excluded: tuple[str, ...] = ()
    variables: Mapping[str, str] = MappingProxyType({})
    pod_ranges: tuple[Net, ...] = ()
    service_ranges: tuple[Net, ...] = ()
    matched: set[str] | None = None

    def excludes(self, subject: str) -> bool:
        """Return whether a pattern matches a relative path or another subject, or its beginning."""
        # `..` is no name, so that `.*` does not match all that is outside the named folder.
        patterns = (each for each in self.excluded if each.startswith("..") or not subject.startswith(".."))
        return self._match(subject, patterns)

    def excludes_object(self, subject: str) -> bool:
        """Return whether a pattern that starts with a kind matches KIND/NAMESPACE/NAME, or its beginning."""
        return self._match(subject, (each for each in self.excluded if each[:1].isupper()))

    def unmatched(self) -> list[str]:
        """Return a note for each pattern that has excluded nothing so far."""
        patterns = (each for each in self.excluded if self.matched is not None and each not in self.matched)
        return [f"--exclude {each} matches no path or object that was read" for each in patterns]

    def _match(self, subject: str, patterns: Iterable[str]) -> bool:
        found = [each for each in patterns if _matches(subject, each)]
        if self.matched is not None:
            self.matched.update(found)
        return bool(found)


def _matches(subject: str, pattern: str) -> bool:
    return fnmatchcase(subject, pattern) or fnmatchcase(subject, f"{pattern}/*")


DEFAULTS: Final = Settings()

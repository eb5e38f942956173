"""The states of a serving certificate rotation.

    steady      current                   published: current
    prepared    current, next             published: current and next, served: current
    promoted    current, previous         published: both, served: the new current
    steady      current                   after the overlap period

All replicas share this state. At every point, the published bundle validates the served certificate.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta

import msgspec

from apiserver.certificates import KeyPair

END = b"-----END CERTIFICATE-----"


class Identity(msgspec.Struct, frozen=True):
    """A certificate, its key and its CA bundle (PEM)."""

    pair: KeyPair
    ca: bytes

    def remaining(self) -> timedelta:
        """Return the time until expiry, or zero if the certificate is unreadable."""
        try:
            return self.pair.leaf.not_valid_after_utc - datetime.now(UTC)
        except (ValueError, IndexError):
            return timedelta()


@dataclass(frozen=True, slots=True)
class RotationState:
    """The state of a rotation. ``since``: seconds since the epoch of the last step."""

    current: Identity
    next: Identity | None = None
    previous: bytes = b""  # the previous certificate's CA
    since: float = 0.0

    @property
    def bundle(self) -> bytes:
        """The CA bundle to publish, without duplicates and with the current CA first."""
        return joined(self.current.ca, self.next.ca if self.next is not None else b"", self.previous)

    def prepared(self, identity: Identity, now: float) -> RotationState:
        return replace(self, next=identity, since=now)

    def promoted(self, now: float) -> RotationState:
        assert self.next is not None
        return RotationState(self.next, None, self.current.ca, now)

    def settled(self, now: float) -> RotationState:
        return replace(self, previous=b"", since=now)

    def abandoned(self) -> RotationState:
        """Return the state without the pending next certificate."""
        return replace(self, next=None)


def joined(*bundles: bytes) -> bytes:
    """Concatenate bundles, dropping duplicate certificates."""
    return b"".join(dict.fromkeys(certificate for bundle in bundles for certificate in split(bundle)))


def split(bundle: bytes) -> list[bytes]:
    """Split a PEM bundle into certificates, each ending with a newline."""
    found = []
    for part in bundle.split(END)[:-1]:
        start = part.rfind(b"-----BEGIN CERTIFICATE-----")
        if start >= 0:
            found.append(part[start:].strip() + b"\n" + END + b"\n")
    return found


def contains(bundle: bytes, parts: Iterable[bytes]) -> bool:
    """Return whether the CA bundle includes every certificate of the given PEM bundles."""
    held = set(split(bundle))
    return all(certificate in held for part in parts for certificate in split(part))

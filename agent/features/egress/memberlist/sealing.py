"""Encrypt gossip with AES-GCM, using the key that all Nodes share.

    version (1 byte) · nonce (12) · payload · tag (16)      version 0 pads the payload to blocks of 16

Messages that fail authentication are dropped.
"""

from __future__ import annotations

import os

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

HANDOVER = 5.0
"""Seconds before a new key is used for sending, so that all Nodes have it. The old key is accepted for twice
as long. A peer that uses the new key earlier gets replies with it."""

_VERSION = b"\x01"
_NONCE = 12
OVERHEAD = 1 + _NONCE + 16
"""Octets that encryption adds."""


class Unreadable(Exception):
    """A message is unencrypted, or encrypted with an unknown key."""


class Keyring:
    """The gossip keyring. ``verify_incoming`` rejects plaintext; ``verify_outgoing`` enables encryption. Both
    are off while a cluster upgrades from a version without encryption.
    """

    def __init__(self, verify_incoming: bool = True, verify_outgoing: bool = True) -> None:
        self.verify_incoming = verify_incoming
        self.verify_outgoing = verify_outgoing
        self._key: bytes | None = None
        self._ciphers: list[AESGCM] = []  # the newest first, then the one before
        self._changed = 0.0
        self._ahead: set[str] = set()  # hosts that use the newest already

    def set_key(self, key: bytes | None, now: float) -> None:
        """Rotate to a new key. Raises ValueError unless it has 16, 24 or 32 bytes."""
        if key == self._key:
            return
        newest = [] if key is None else [AESGCM(key)]
        self._ciphers = newest + self._ciphers[:1] if newest else []
        self._key, self._changed, self._ahead = key, now, set()

    def close(self, contents: bytes, receiver: str, now: float, context: bytes | None = None) -> bytes:
        """Encrypt ``contents`` if ``verify_outgoing`` is set. ``context`` is GCM's associated data."""
        if not self.verify_outgoing:
            return contents
        newest = now >= self._changed + HANDOVER or receiver in self._ahead
        cipher = self._ciphers[0 if newest else -1]
        nonce = os.urandom(_NONCE)
        return _VERSION + nonce + cipher.encrypt(nonce, contents, context)

    def open(self, sealed: bytes, sender: str, now: float, context: bytes | None = None) -> bytes:
        """Decrypt a message with the current or the previous key. Raises Unreadable."""
        if len(self._ciphers) > 1 and now >= self._changed + 2 * HANDOVER:
            del self._ciphers[1:]
            self._ahead.clear()
        if len(sealed) >= OVERHEAD and sealed[0] <= 1:
            for cipher in self._ciphers:
                try:
                    contents = cipher.decrypt(sealed[1 : 1 + _NONCE], sealed[1 + _NONCE :], context)
                except InvalidTag:
                    continue
                if len(self._ciphers) > 1 and cipher is self._ciphers[0]:
                    self._ahead.add(sender)
                return contents if sealed[0] == 1 else _without_padding(contents)
        raise Unreadable

    def open_packet(self, packet: bytes, sender: str, now: float) -> bytes:
        """Decrypt a datagram. On failure, raise Unreadable if ``verify_incoming``, else return it as is."""
        try:
            return self.open(packet, sender, now)
        except Unreadable:
            if self.verify_incoming:
                raise
            return packet


def _without_padding(contents: bytes) -> bytes:
    if not contents or not 1 <= contents[-1] <= min(16, len(contents)):
        raise Unreadable
    return contents[: -contents[-1]]

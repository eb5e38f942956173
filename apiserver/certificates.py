"""Certificates with their keys, and TLS contexts that reload them. apiserver.issuing makes them."""

from __future__ import annotations

import contextlib
import os
import ssl
import tempfile
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from apiserver.connections.openssl import accept_any
from runtime import memoryfile

if TYPE_CHECKING:
    from cryptography import x509

RENEW_BEFORE = timedelta(days=90)


class KeyPair(msgspec.Struct, frozen=True):
    """A certificate (PEM, possibly a chain) and its key (PEM)."""

    certificate: bytes
    key: bytes

    @property
    def leaf(self) -> x509.Certificate:
        from cryptography import x509  # 5 MB that who only serves does not need

        return x509.load_pem_x509_certificates(self.certificate)[0]

    def needs_renewal(self, now: datetime | None = None) -> bool:
        """Whether less than 90 days are left. A certificate that cannot be read needs renewal too."""
        try:
            ends = self.leaf.not_valid_after_utc
        except (ValueError, IndexError):
            return True
        return (now or datetime.now(UTC)) > ends - RENEW_BEFORE


def write_private(path: Path, data: bytes) -> None:
    """Writes a file of mode 0600, atomically."""
    path.parent.mkdir(parents=True, exist_ok=True)
    descriptor, scratch = tempfile.mkstemp(dir=path.parent, prefix=f".{path.name}.")
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(data)
        os.replace(scratch, path)
    except OSError:
        with contextlib.suppress(OSError):
            os.unlink(scratch)
        raise


class ServingTLS:
    """A server's TLS context. ``reload`` changes the certificate for connections that come later; those that
    are open keep theirs.

    ``ask_clients``: clients are asked for a certificate, and any is taken (apiserver.connections.openssl).
    Where that cannot be had, the handshake accepts certificates of ``trust_clients`` only, and ``takes_any``
    is False.
    """

    def __init__(self, pair: KeyPair, client_authorities: bytes = b"", *, ask_clients: bool = False) -> None:
        self.context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        self.context.minimum_version = ssl.TLSVersion.TLSv1_2
        self.context.set_alpn_protocols(["http/1.1"])
        # A resumed session would come without the intermediates of the client's chain.
        self.context.num_tickets = 0
        self.context.options |= ssl.OP_NO_TICKET
        self.pair = pair
        self.reload(pair)
        self.takes_any = (ask_clients or bool(client_authorities)) and accept_any(self.context)
        self.trust_clients(client_authorities)

    def reload(self, pair: KeyPair) -> None:
        """Takes another certificate. Raises ssl.SSLError or OSError when the pair does not fit together; then
        the old one stays in use."""
        with memoryfile.holding(pair.certificate) as certificate, memoryfile.holding(pair.key) as key:
            # A context that refuses a key has taken the certificate by then, and serves nobody any more.
            ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(certificate, key)
            self.context.load_cert_chain(certificate, key)
        self.pair = pair

    def trust_clients(self, authorities: bytes) -> None:
        """Accepts client certificates of these CAs (PEM) in the handshake, where not all are taken anyway.
        Which CA makes whom what is for the authenticators to say."""
        if not self.takes_any and authorities.strip():
            with contextlib.suppress(ssl.SSLError):
                self.context.load_verify_locations(cadata=authorities.decode())
            self.context.verify_mode = ssl.CERT_OPTIONAL

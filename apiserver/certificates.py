"""Certificates with their keys, and TLS contexts that reload them. apiserver.issuing makes them."""

from __future__ import annotations

import contextlib
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from apiserver.connections.openssl import accept_any
from runtime import log, memoryfile
from runtime.files import replace_file

if TYPE_CHECKING:
    from cryptography import x509

    from runtime.tls import KeyType

logger = log.get(__name__)

RENEW_BEFORE = timedelta(days=90)


class KeyPair(msgspec.Struct, frozen=True):
    """A certificate (PEM, possibly a chain) and its key (PEM)."""

    certificate: bytes
    key: bytes

    @property
    def leaf(self) -> x509.Certificate:
        from cryptography import x509  # imported lazily to save 5 MB

        return x509.load_pem_x509_certificates(self.certificate)[0]

    @property
    def key_type(self) -> KeyType | None:
        """ "RSA" or "ECDSA", or None for another type such as Ed25519."""
        from cryptography.hazmat.primitives.asymmetric import ec, rsa

        key = self.leaf.public_key()
        if isinstance(key, rsa.RSAPublicKey):
            return "RSA"
        return "ECDSA" if isinstance(key, ec.EllipticCurvePublicKey) else None

    def is_premature(self, now: datetime | None = None) -> bool:
        """Whether it is not valid yet, because its issuer's clock was ahead. Raises ValueError."""
        return (now or datetime.now(UTC)) < self.leaf.not_valid_before_utc

    def needs_renewal(self, now: datetime | None = None) -> bool:
        """Whether it has less than 90 days left, is not valid yet, or cannot be read."""
        try:
            ends = self.leaf.not_valid_after_utc
        except (ValueError, IndexError):
            return True
        return (now or datetime.now(UTC)) > ends - RENEW_BEFORE or self.is_premature(now)


def write_private(path: Path, data: bytes) -> None:
    """Writes a file of mode 0600, atomically."""
    path.parent.mkdir(parents=True, exist_ok=True)
    replace_file(path, data, 0o600)


def write_for_local_clients(path: Path, data: bytes) -> None:
    """Write a private file that the server itself does not need, and only log a failure."""
    with contextlib.suppress(OSError):
        write_private(path, data)
        return
    try:
        path.unlink(missing_ok=True)  # it is outdated, and on a full disk this makes room
        write_private(path, data)
    except OSError as error:
        logger.error(
            "%s cannot be written: %s. Local clients such as antctl may have no access until you fix that "
            "and restart this process",
            path,
            error,
        )


class ServingTLS:
    """A server's TLS context. ``reload`` changes the certificate for new connections only.

    ``ask_clients`` requests a client certificate and accepts any (apiserver.connections.openssl). Where that
    is unsupported, ``takes_any`` is False and the handshake accepts only the CAs passed to ``trust_clients``.
    """

    def __init__(self, pair: KeyPair, client_authorities: bytes = b"", *, ask_clients: bool = False) -> None:
        self.context = self._active = _server_context()
        self._client_authorities = b""
        self.pair = pair
        self.add(pair)
        self.takes_any = (ask_clients or bool(client_authorities)) and accept_any(self.context)
        self.trust_clients(client_authorities)

    def add(self, pair: KeyPair) -> None:
        """Serve this certificate for its type of key; one with another type of key is still served too."""
        _load(self._active, pair)

    def reload(self, pair: KeyPair) -> None:
        """Switch certificates. A mismatched pair raises ssl.SSLError or OSError and keeps the old one."""
        # Try a new context first: one that rejects the key has already lost its old certificate.
        fresh = _server_context()
        _load(fresh, pair)
        if pair.key_type == self.pair.key_type:
            self.add(pair)
        else:
            self._switch_to(fresh)
        self.pair = pair

    def _switch_to(self, context: ssl.SSLContext) -> None:
        """Move new handshakes to ``context``: OpenSSL cannot drop the certificate of another key type."""
        context.set_ciphers(":".join(cipher["name"] for cipher in self.context.get_ciphers()))
        if self.takes_any:
            accept_any(context)
        self._active = context
        self.trust_clients(self._client_authorities)

        def select(connection: ssl.SSLObject | ssl.SSLSocket, _name: str | None, _original: object) -> None:
            connection.context = context

        self.context.sni_callback = select  # also called for clients that send no server name

    def trust_clients(self, authorities: bytes) -> None:
        """Accept client certificates of these CAs (PEM) in the handshake, unless all are accepted already.

        The authenticators decide which identity a certificate proves.
        """
        if not self.takes_any and authorities.strip():
            self._client_authorities = authorities
            with contextlib.suppress(ssl.SSLError):
                self._active.load_verify_locations(cadata=authorities.decode())
            self.context.verify_mode = ssl.CERT_OPTIONAL


def _server_context() -> ssl.SSLContext:
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # Python 3.13 would refuse CAs that Kubernetes accepts
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    # A resumed session would come without the intermediates of the client's chain.
    context.num_tickets = 0
    context.options |= ssl.OP_NO_TICKET
    return context


def _load(context: ssl.SSLContext, pair: KeyPair) -> None:
    with (
        memoryfile.temporary_path(pair.certificate) as certificate,
        memoryfile.temporary_path(pair.key) as key,
    ):
        context.load_cert_chain(certificate, key)

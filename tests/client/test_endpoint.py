"""Whom clients trust."""

from __future__ import annotations

import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from apiserver.certificates import KeyPair, ServingTLS
from client.endpoint import tls_context
from client.flowsenders.sender import ClientTLS

NAME = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "kubernetes")])


def signed(key: ec.EllipticCurvePrivateKey, extension: x509.ExtensionType, subject: x509.Name) -> bytes:
    """A certificate by ``kubernetes`` without key identifiers, as older clusters have them."""
    now = datetime.now(UTC)
    builder = (
        x509.CertificateBuilder(
            NAME, subject, AUTHORITY.public_key() if subject == NAME else key.public_key()
        )
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - timedelta(hours=1))
        .not_valid_after(now + timedelta(hours=1))
        .add_extension(extension, critical=subject == NAME)
    )
    return builder.sign(AUTHORITY, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


AUTHORITY = ec.generate_private_key(ec.SECP256R1())


def test_an_authority_without_key_identifiers_is_trusted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Also where Python's own context is strict, as it is since 3.13."""
    ordinary = ssl.create_default_context

    def strict(*purpose: ssl.Purpose, **arguments: str | None) -> ssl.SSLContext:
        context = ordinary(*purpose, **arguments)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", strict)
    key = ec.generate_private_key(ec.SECP256R1())
    authority = signed(key, x509.BasicConstraints(True, None), NAME)
    alternative = x509.SubjectAlternativeName([x509.DNSName("api.example")])
    leaf = signed(key, alternative, x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "api")]))
    form = serialization.PrivateFormat.PKCS8
    private = key.private_bytes(serialization.Encoding.PEM, form, serialization.NoEncryption())
    (tmp_path / "pair.pem").write_bytes(leaf + private)
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(tmp_path / "pair.pem")

    assert shake_hands(tls_context(ca_data=authority), server)
    assert shake_hands(ClientTLS(authority).context(), server)
    assert not ServingTLS(KeyPair(leaf, private)).context.verify_flags & ssl.VERIFY_X509_STRICT
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(strict(cadata=authority.decode()), server)


def shake_hands(client: ssl.SSLContext, server: ssl.SSLContext) -> bool:
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = [
        client.wrap_bio(to_client, to_server, server_hostname="api.example"),
        server.wrap_bio(to_server, to_client, server_side=True),
    ]
    for _ in range(4):
        for end in tuple(ends):
            try:
                end.do_handshake()
                ends.remove(end)
            except ssl.SSLWantReadError:
                pass
    return not ends

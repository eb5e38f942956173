"""Create a private CA and issue certificates from it.

As in Antrea's controller, the leaf is valid for a year starting an hour ago, and clients verify against a
bundle of leaf and CA. Keys are ECDSA P-256 unless the caller asks for RSA, which takes half a second.
"""

from __future__ import annotations

import contextlib
import ipaddress
import time
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from apiserver.certificates import KeyPair
from runtime.tls import KeyType

LIFETIME = timedelta(days=365)


def _key_pem(key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _builder(subject: x509.Name, issuer: x509.Name, lifetime: timedelta) -> x509.CertificateBuilder:
    start = datetime.now(UTC) - timedelta(hours=1)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .serial_number(x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(start + lifetime)
    )


def _name(common_name: str, organizations: Sequence[str] = ()) -> x509.Name:
    attributes = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, name) for name in organizations]
    return x509.Name([*attributes, x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _usage(*, authority: bool, key_encipherment: bool = False) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=authority,
        crl_sign=authority,
        content_commitment=False,
        key_encipherment=key_encipherment,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def create_authority(common_name: str, lifetime: timedelta = LIFETIME) -> KeyPair:
    """Create a self-signed CA. A timestamp in its name distinguishes it from other CAs."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = _name(f"{common_name}@{int(time.time())}")
    certificate = (
        _builder(subject, subject, lifetime)
        .public_key(key.public_key())
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(_usage(authority=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    return KeyPair(certificate.public_bytes(serialization.Encoding.PEM), _key_pem(key))


def issue(
    authority: KeyPair,
    common_name: str,
    *,
    names: Sequence[str] = (),
    organizations: Sequence[str] = (),
    client: bool = False,
    lifetime: timedelta = LIFETIME,
    key_type: KeyType | None = None,
) -> KeyPair:
    """A certificate signed by the authority; the chain ends with the authority's own certificate.

    ``names`` are DNS names and addresses (serving certificates); ``organizations`` become groups of a client.
    """
    issuer = authority.leaf
    signing_key = serialization.load_pem_private_key(authority.key, None)
    assert isinstance(signing_key, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey)
    is_rsa = key_type == "RSA"
    key = rsa.generate_private_key(65537, 2048) if is_rsa else ec.generate_private_key(ec.SECP256R1())
    usage = ExtendedKeyUsageOID.CLIENT_AUTH if client else ExtendedKeyUsageOID.SERVER_AUTH
    builder = (
        _builder(_name(common_name, organizations), issuer.subject, lifetime)
        .public_key(key.public_key())
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_usage(authority=False, key_encipherment=is_rsa), critical=True)
        .add_extension(x509.ExtendedKeyUsage([usage]), critical=False)
    )
    with contextlib.suppress(x509.ExtensionNotFound):  # Go derives it from the key in another way
        identifier = issuer.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
        builder = builder.add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(identifier), critical=False
        )
    if names:
        builder = builder.add_extension(
            x509.SubjectAlternativeName(list(map(_alternative, names))), critical=False
        )
    certificate = builder.sign(signing_key, hashes.SHA256())
    chain = certificate.public_bytes(serialization.Encoding.PEM) + authority.certificate
    return KeyPair(chain, _key_pem(key))


def _alternative(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def self_signed(common_name: str, names: Sequence[str], key_type: KeyType | None = None) -> KeyPair:
    """Return a serving certificate signed by a new CA, whose key is discarded."""
    authority = create_authority(f"{common_name}-ca")
    return issue(authority, f"{common_name}@{int(time.time())}", names=names, key_type=key_type)

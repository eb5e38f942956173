"""A certificate with its key and its CA, and the files in which strongSwan finds them."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.x509.oid import NameOID

from apis.ipsec import AUTHORITY, KEY_BITS, ORGANIZATION, common_name
from apiserver.certificates import write_private

PEM = serialization.Encoding.PEM


def signing_request(node: str) -> tuple[bytes, bytes]:
    """Generate a private key and a CSR for it, and return both as PEM."""
    key = rsa.generate_private_key(65537, KEY_BITS)
    subject = [
        x509.NameAttribute(NameOID.ORGANIZATION_NAME, ORGANIZATION),
        x509.NameAttribute(NameOID.COMMON_NAME, common_name(node)),
    ]
    request = (
        x509.CertificateSigningRequestBuilder()
        .subject_name(x509.Name(subject))
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(node)]), critical=False)
        .sign(key, hashes.SHA256())
    )
    form = serialization.PrivateFormat.TraditionalOpenSSL
    return key.private_bytes(PEM, form, serialization.NoEncryption()), request.public_bytes(PEM)


@dataclass(frozen=True, slots=True)
class Credentials:
    certificate: x509.Certificate
    authority: x509.Certificate
    key: bytes = field(repr=False)

    @classmethod
    def checked(cls, node: str, key: bytes, pem: bytes, trusted: Collection[x509.Certificate]) -> Credentials:
        """Build credentials. Raises ValueError unless ``pem`` matches the key, Node and a trusted CA."""
        certificate = x509.load_pem_x509_certificate(pem)
        if certificate.public_key() != serialization.load_pem_private_key(key, None).public_key():
            raise ValueError("the one that was issued is for another key")
        names = x509.SubjectAlternativeName([x509.DNSName(node)])
        if all(extension.value != names for extension in certificate.extensions):
            raise ValueError(f"the one that was issued is not for the DNS name {node}")
        for authority in trusted:
            try:
                certificate.verify_directly_issued_by(authority)
            except (InvalidSignature, TypeError, ValueError):
                continue
            return cls(certificate, authority, key)
        raise ValueError(f"the one that was issued is not signed by the CA in the ConfigMap {AUTHORITY}")

    @classmethod
    def read(cls, node: str, directory: Path, settings: Mapping[str, str]) -> Credentials | None:
        """Load the credentials from the files named in ``settings``; None if missing or invalid."""
        try:
            key, pem, authority = (
                Path(settings[name]).read_bytes() for name in ("private_key", "certificate", "ca_cert")
            )
            found = cls.checked(node, key, pem, x509.load_pem_x509_certificates(authority))
        except (KeyError, OSError, TypeError, ValueError):
            return None
        return found if found.settings(directory).items() <= settings.items() else None

    @property
    def renewal(self) -> datetime:
        """The renewal time: at 70 to 90% of the lifetime, jittered by serial number to spread Nodes out."""
        begin, end = self.certificate.not_valid_before_utc, self.certificate.not_valid_after_utc
        return begin + (end - begin) * (0.7 + 0.2 * (self.certificate.serial_number % 1000) / 1000)

    def due(self, now: datetime, trusted: Collection[x509.Certificate]) -> bool:
        """Return whether renewal is due, the certificate is not valid yet, or the CA has changed.

        ``trusted`` is empty if the CA is unknown.
        """
        is_timely = self.certificate.not_valid_before_utc <= now < self.renewal
        return not is_timely or bool(trusted and self.authority not in trusted)

    def settings(self, directory: Path) -> dict[str, str]:
        """Return the file paths for OVS's other_config. They include a fingerprint, because ovs-monitor-ipsec
        notices only changed names.
        """
        own, issuer = (
            each.fingerprint(hashes.SHA256()).hex()[:10] for each in (self.certificate, self.authority)
        )
        return {
            "certificate": str(directory / f"{own}.crt"),
            "private_key": str(directory / f"{own}.key"),
            "ca_cert": str(directory / f"ca-{issuer}.crt"),
        }

    def write(self, directory: Path, in_use: Credentials | None) -> None:
        """Write the credential files, and delete all others except those of ``in_use``. Raises OSError."""
        paths = self.settings(directory)
        write_private(Path(paths["certificate"]), self.certificate.public_bytes(PEM))
        write_private(Path(paths["private_key"]), self.key)
        write_private(Path(paths["ca_cert"]), self.authority.public_bytes(PEM))
        kept = {*paths.values(), *(in_use or self).settings(directory).values()}
        for path in directory.iterdir():
            if str(path) not in kept:
                path.unlink()

"""The CA of the nodes' certificates."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from datetime import datetime, timedelta

import msgspec
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from apis.ipsec import AUTHORITY
from controller.features.ipsec.requests import Request

LIFETIME = timedelta(days=365)
AUTHORITY_LIFETIME = timedelta(days=3650)
BACKDATED = timedelta(minutes=5)  # allows for clock skew
IPSEC_TUNNEL = x509.ObjectIdentifier("1.3.6.1.5.5.7.3.6")


class Authority(msgspec.Struct, frozen=True):
    certificate: x509.Certificate
    key: rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey

    @classmethod
    def read(cls, data: Mapping[str, str]) -> Authority:
        """Load the CA from a Secret's data. Raises ValueError."""
        try:
            certificate = x509.load_pem_x509_certificate(base64.b64decode(data["tls.crt"]))
            key = serialization.load_pem_private_key(base64.b64decode(data["tls.key"]), None)
        except (KeyError, TypeError, UnsupportedAlgorithm, ValueError):
            raise ValueError("tls.crt and tls.key have to be a certificate and its key in PEM") from None
        if not isinstance(key, rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey):
            raise ValueError("tls.key has to be RSA or ECDSA")
        if key.public_key() != certificate.public_key():
            raise ValueError("tls.key has to be the key of tls.crt")
        signs = any(isinstance(e.value, x509.BasicConstraints) and e.value.ca for e in certificate.extensions)
        if not signs or certificate.issuer != certificate.subject:
            raise ValueError("tls.crt has to be a root CA")
        return cls(certificate, key)

    @property
    def pem(self) -> str:
        return self.certificate.public_bytes(serialization.Encoding.PEM).decode()

    @property
    def is_generated(self) -> bool:
        """Whether it has the name that the controller gives to a CA."""
        return self.certificate.subject.rfc4514_string().startswith(f"CN={AUTHORITY}@")

    def is_premature(self, now: datetime) -> bool:
        return now < self.certificate.not_valid_before_utc

    def sign(self, request: Request, now: datetime, seconds: int | None = None) -> bytes:
        """Issue a PEM certificate valid for a year at most, limited by ``seconds`` and the CA's expiry.

        Raises ValueError if the CA has expired.
        """
        end = self.certificate.not_valid_after_utc
        if end <= now:
            raise ValueError(f"the CA expired on {end:%Y-%m-%d}: replace it, or check the clock")
        lifetime = min(LIFETIME, timedelta(seconds=seconds)) if seconds else LIFETIME
        return (
            x509.CertificateBuilder()
            .subject_name(request.subject)
            .issuer_name(self.certificate.subject)
            .public_key(request.key)
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - BACKDATED)
            .not_valid_after(min(end, now + lifetime))
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(x509.ExtendedKeyUsage([IPSEC_TUNNEL]), critical=False)
            .add_extension(x509.SubjectAlternativeName([x509.DNSName(request.node)]), critical=False)
            .sign(self.key, hashes.SHA512())
            .public_bytes(serialization.Encoding.PEM)
        )

"""What a request may ask for, and what an agent takes for its certificate."""

from __future__ import annotations

import base64
from datetime import UTC, datetime
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from agent.features.encryption.ipsec.credentials import PEM, Credentials, signing_request
from apiserver.issuing import create_authority
from controller.features.ipsec.authority import Authority
from controller.features.ipsec.requests import Refused, read


def spec(pem: bytes) -> dict[str, Any]:
    return {"request": base64.b64encode(pem).decode(), "usages": ["ipsec tunnel"]}


def asking(key: Any, subject: str = "CN=one,O=antrea.io", names: str = "one") -> dict[str, Any]:
    builder = x509.CertificateSigningRequestBuilder(x509.Name.from_rfc4514_string(subject))
    builder = builder.add_extension(x509.SubjectAlternativeName(map(x509.DNSName, names.split())), False)
    builder = builder.add_extension(x509.BasicConstraints(True, None), True)
    return spec(builder.sign(key, hashes.SHA256()).public_bytes(PEM))


def authority() -> Authority:
    made = create_authority("test")
    fields = {"tls.crt": made.certificate, "tls.key": made.key}
    return Authority.read({name: base64.b64encode(value).decode() for name, value in fields.items()})


def test_a_request_gets_one_name_and_nothing_else() -> None:
    key = rsa.generate_private_key(65537, 2048)
    for wrong, sentence in (
        (asking(key, names="one two"), "only alternative name"),
        (asking(key, "CN=two,O=antrea.io"), "its subject has to be"),
        (asking(key, "CN=one,O=system:masters"), "its subject has to be"),
        (asking(ec.generate_private_key(ec.SECP256R1())), "has to be RSA"),
        (asking(key) | {"usages": ["ipsec tunnel", "client auth"]}, "only usage"),
        (spec(b"text"), "no PKCS#10"),
        (spec(bytes(20_000)), "longer than"),
    ):
        with pytest.raises(Refused, match=sentence):
            read(wrong)
    signed = x509.load_pem_x509_certificate(authority().sign(read(asking(key)), datetime.now(UTC)))
    assert not signed.extensions.get_extension_for_class(x509.BasicConstraints).value.ca


def test_an_agent_takes_a_certificate_of_its_name_key_and_ca_only() -> None:
    node, ours = "a-long-name." * 10 + "example", authority()
    key, request = signing_request(node)
    pem = ours.sign(read(spec(request)), datetime.now(UTC))
    assert Credentials.checked(node, key, pem, [ours.certificate]).authority == ours.certificate
    with pytest.raises(ValueError, match="not signed by the CA"):
        Credentials.checked(node, key, pem, [authority().certificate])
    with pytest.raises(ValueError, match="another key"):
        Credentials.checked(node, create_authority("other").key, pem, [ours.certificate])
    with pytest.raises(ValueError, match="not for the DNS name"):
        Credentials.checked(node[:64], key, pem, [ours.certificate])

"""Validate the contents and the requester of an IPsec CertificateSigningRequest."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from typing import Any, NamedTuple

import msgspec
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.x509.oid import NameOID

from apis.ipsec import KEY_BITS, ORGANIZATION, USAGE, common_name
from client.errors import ApiError
from client.resources import NODES, PODS
from client.rest import RestClient

MOST_BYTES = 16_384
MOST_BITS = 8192
EXTRA = "authentication.kubernetes.io"  # prefix of a bound token's extra user fields


class Refused(Exception):
    """The request is permanently rejected."""


class Request(NamedTuple):
    """The only CSR fields that are copied into the certificate."""

    node: str
    key: rsa.RSAPublicKey

    @property
    def subject(self) -> x509.Name:
        organization = x509.NameAttribute(NameOID.ORGANIZATION_NAME, ORGANIZATION)
        return x509.Name([organization, x509.NameAttribute(NameOID.COMMON_NAME, common_name(self.node))])


def read(spec: Mapping[str, Any]) -> Request:
    """Parse and validate a CSR's spec. Raises Refused."""
    if spec.get("usages") != [USAGE]:
        raise Refused(f'its only usage has to be "{USAGE}"')
    if len(spec.get("request", "")) > MOST_BYTES:
        raise Refused(f"it is longer than {MOST_BYTES} bytes")
    try:
        asked = x509.load_pem_x509_csr(base64.b64decode(spec.get("request", "")))
        key = asked.public_key()
        if not isinstance(key, rsa.RSAPublicKey) or not KEY_BITS <= key.key_size <= MOST_BITS:
            raise Refused(f"its key has to be RSA of {KEY_BITS} to {MOST_BITS} bits")
        if not asked.is_signature_valid:
            raise Refused("it is not signed with its own key")
        values = (extension.value for extension in asked.extensions)
        names = [name for value in values if isinstance(value, x509.SubjectAlternativeName) for name in value]
        if len(names) != 1 or not isinstance(names[0], x509.DNSName) or not 0 < len(names[0].value) <= 253:
            raise Refused("its only alternative name has to be the Node's, as a DNS name")
        request = Request(names[0].value, key)
        if set(asked.subject) != set(request.subject):
            raise Refused(f"its subject has to be {request.subject.rfc4514_string()!r}")
    except (
        TypeError,
        ValueError,
        UnsupportedAlgorithm,
        x509.DuplicateExtension,
        x509.InvalidVersion,
        x509.UnsupportedGeneralNameType,
    ) as error:
        raise Refused("it is no PKCS#10 request in PEM that can be read") from error
    return request


async def check_requester(kube: RestClient, namespace: str, spec: Mapping[str, Any], node: str) -> None:
    """Check that the requester is the agent on ``node``. Raises Refused, ApiError, ConnectionFailed.

    All agents share one ServiceAccount, so the Node is taken from the token's binding.
    """
    account = f"system:serviceaccount:{namespace}:antrea-agent"
    if spec.get("username") != account:
        raise Refused(f"it comes from {spec.get('username')!r}, and only {account} may ask")
    extra = spec.get("extra") or {}
    pod, uid, place = (
        (extra.get(f"{EXTRA}/{key}") or [""])[0] for key in ("pod-name", "pod-uid", "node-name")
    )
    if pod:
        found = await _get(kube, PODS.path(pod, namespace))
        if found is None or found["metadata"]["uid"] != uid:
            raise Refused(f"the Pod {pod} that it comes from is gone")
        place = found["spec"].get("nodeName", "")
    if not place:
        raise Refused("its sender's token is bound to no Pod on a Node: use the token that kubelet mounts")
    if place != node:
        raise Refused(f"it is for Node {node!r}, and comes from the agent of Node {place!r}")
    if await _get(kube, NODES.path(node)) is None:
        raise Refused(f"there is no Node {node!r}")


async def _get(kube: RestClient, path: str) -> Any:
    try:
        return msgspec.json.decode(await kube.get(path))
    except ApiError as error:
        if error.status != 404:
            raise
        return None

"""Client certificate authenticators: users of a client CA, and the front proxy with its headers.

The TLS handshake accepts any certificate (apiserver.connections.openssl). Each authenticator verifies the
chain, dates and client usage against its own CAs only (RFC 5280; Kubernetes, "X509 client certificates" and
"Configure the Aggregation Layer"). An invalid certificate is ignored, and other credentials are tried.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import TYPE_CHECKING, TypeVar
from urllib.parse import unquote

from aiohttp import web
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from apiserver.auth import User
from apiserver.caching.ttlcache import TTLCache
from apiserver.connections.limits import source
from apiserver.errors import unavailable

if TYPE_CHECKING:
    from OpenSSL import crypto

Extension = TypeVar("Extension", bound=x509.ExtensionType)

VERDICT_SECONDS = 10.0
PROXY_SECONDS = 3600.0  # kube-apiserver probes its APIServices twice a minute
_MAX_PROXIES = 256
_MAX_VERDICTS = 1024
_MAX_INTERMEDIATES = 8
_CLIENT_USAGES = {ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE}

Chain = tuple[bytes, ...]
"""A client's certificate and intermediates, in DER."""


_SMALLEST_RSA = 1024
_BROKEN_HASHES = (hashes.MD5, hashes.SHA1)


def _check_like_kubernetes(leaf: x509.Certificate, signers: Sequence[x509.Certificate]) -> None:
    """Apply Kubernetes' extra checks: no weak signatures, signers are CAs, and client usage is allowed.

    ``signers`` is the chain above the leaf, ending with the trusted CA. Versions, key identifiers and
    alternative names are ignored. Raises ValueError.
    """
    for signed in (leaf, *signers[:-1]):
        if isinstance(signed.signature_hash_algorithm, _BROKEN_HASHES):
            raise ValueError(f"it is signed with {signed.signature_hash_algorithm.name}, which is broken")
    for certificate in (leaf, *signers):
        key = certificate.public_key()
        if isinstance(key, rsa.RSAPublicKey) and key.key_size < _SMALLEST_RSA:
            raise ValueError(f"an RSA key of {key.key_size} bits is too short")
        usage = _extension(certificate, x509.ExtendedKeyUsage)
        if usage is not None and not _CLIENT_USAGES & set(usage):
            raise ValueError("the certificate is not meant for clients")
    for authority in signers[:-1]:
        constraints = _extension(authority, x509.BasicConstraints)
        if constraints is None or not constraints.ca:
            raise ValueError("the certificate may not sign others")


def _extension(certificate: x509.Certificate, kind: type[Extension]) -> Extension | None:
    try:
        return certificate.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return None


def _store(authorities: Sequence[x509.Certificate]) -> crypto.X509Store:
    # Imported lazily: most agents have no client CA, and start 50 ms faster without it.
    from OpenSSL import crypto

    store = crypto.X509Store()
    store.set_flags(crypto.X509StoreFlags.PARTIAL_CHAIN)
    for authority in authorities:
        store.add_cert(crypto.X509.from_cryptography(authority))
    return store


class AuthorityPool:
    """A replaceable bundle of certificate authorities (PEM), each of which is trusted by itself."""

    def __init__(self, pem: bytes = b"") -> None:
        self._verdicts: TTLCache[Chain, x509.Certificate | ValueError] = TTLCache(
            _MAX_VERDICTS, VERDICT_SECONDS
        )
        self.problem = ""
        self.replace(pem)

    def replace(self, pem: bytes) -> None:
        """Replace the CAs. An unreadable bundle counts as empty and sets ``problem``."""
        self.pem = pem
        self.problem = ""
        self._verdicts.clear()
        self._store: crypto.X509Store | None = None
        if pem.strip():
            try:
                self._store = _store(x509.load_pem_x509_certificates(pem))
            except ValueError as error:
                self.problem = f"the bundle of authorities cannot be read: {error}"

    def verified(self, chain: Chain) -> x509.Certificate | None:
        """Return the leaf if it is a currently valid client certificate of one of the CAs, else None."""
        if not chain or self._store is None:
            return None
        key = tuple(hashlib.sha256(part).digest() for part in chain)
        verdict = self._verdicts.get(key)
        if verdict is None:
            verdict = self._verify(chain, self._store)
            self._verdicts.put(key, verdict)
        return verdict if isinstance(verdict, x509.Certificate) else None

    @staticmethod
    def _verify(chain: Chain, store: crypto.X509Store) -> x509.Certificate | ValueError:
        from OpenSSL import crypto  # loaded with the first bundle

        try:
            leaf, *others = (
                crypto.X509.from_cryptography(x509.load_der_x509_certificate(part)) for part in chain
            )
            context = crypto.X509StoreContext(store, leaf, others)
            found, *signers = (each.to_cryptography() for each in context.get_verified_chain())
            _check_like_kubernetes(found, signers)
        except (ValueError, crypto.Error, crypto.X509StoreContextError) as error:
            return ValueError(str(error))
        return found


def peer_chain(request: web.BaseRequest) -> Chain:
    """The certificates that the client has sent in the handshake, its own first; unverified."""
    transport = request.transport
    ssl_object = transport.get_extra_info("ssl_object") if transport is not None else None
    if ssl_object is None:
        return ()
    leaf = ssl_object.getpeercert(binary_form=True)
    if not leaf:
        return ()
    return (leaf, *_intermediates(ssl_object, leaf))


def _intermediates(ssl_object: object, leaf: bytes) -> list[bytes]:
    """Return the intermediate certificates that the client sent. Uses ssl internals before Python 3.13."""
    source = (
        ssl_object if hasattr(ssl_object, "get_unverified_chain") else getattr(ssl_object, "_sslobj", None)
    )
    sent = source.get_unverified_chain() if hasattr(source, "get_unverified_chain") else None
    found: list[bytes] = []
    for part in sent or ():
        der = part if isinstance(part, bytes) else part.public_bytes(_DER)
        if der != leaf and len(found) < _MAX_INTERMEDIATES:
            found.append(der)
    return found


_DER = 2  # _ssl.ENCODING_DER


def common_name(certificate: x509.Certificate) -> str:
    names = certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    return str(names[0].value) if names else ""


class ClientCertificates:
    """Authenticates by client certificate: the common name is the user, the organizations are groups."""

    def __init__(self, authorities: AuthorityPool) -> None:
        self._authorities = authorities

    async def authenticate(self, request: web.BaseRequest) -> User | None:
        certificate = self._authorities.verified(peer_chain(request))
        if certificate is None:
            return None
        name = common_name(certificate)
        groups = certificate.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)
        return User(name, tuple(str(group.value) for group in groups)) if name else None


class RequestHeaders:
    """Authenticates by request headers, but only from a front proxy with a trusted certificate.

    Empty ``allowed_names`` accepts any name signed by the CA. While ``known`` is False the CAs are not loaded
    yet, and possible proxies get 503.
    """

    def __init__(
        self,
        authorities: AuthorityPool,
        allowed_names: Sequence[str] = (),
        user_headers: Sequence[str] = ("X-Remote-User",),
        group_headers: Sequence[str] = ("X-Remote-Group",),
        extra_prefixes: Sequence[str] = ("X-Remote-Extra-",),
        uid_headers: Sequence[str] = (),
        known: bool = True,
    ) -> None:
        self.authorities = authorities
        self.allowed_names = frozenset(allowed_names)
        self.user_headers = tuple(user_headers)
        self.group_headers = tuple(group_headers)
        self.extra_prefixes = tuple(extra_prefixes)
        self.uid_headers = tuple(uid_headers)
        self.known = known
        self._seen: TTLCache[str, bool] = TTLCache(_MAX_PROXIES, PROXY_SECONDS)

    def seen(self, address: str) -> bool:
        """Whether a front proxy recently connected from the address (apiserver.connections.limits.source)."""
        return self._seen.get(address) is not None

    async def authenticate(self, request: web.BaseRequest) -> User | None:
        name = _first(request, self.user_headers)
        if not name:
            return None
        chain = peer_chain(request)
        if chain and not self.known:
            raise unavailable("The cluster's front proxies are not known yet; try again.")
        certificate = self.authorities.verified(chain)
        if certificate is None:
            return None
        if self.allowed_names and common_name(certificate) not in self.allowed_names:
            return None
        if request.transport is not None:
            self._seen.put(source(request.transport.get_extra_info("peername")), True)
        groups = [value for header in self.group_headers for value in request.headers.getall(header, [])]
        extra: dict[str, list[str]] = {}
        for key, value in request.headers.items():
            for prefix in self.extra_prefixes:
                if key.lower().startswith(prefix.lower()):
                    extra.setdefault(unquote(key[len(prefix) :]).lower(), []).append(value)
        return User(name, tuple(groups), _first(request, self.uid_headers), extra)


def _first(request: web.BaseRequest, headers: Sequence[str]) -> str:
    return next((request.headers[name] for name in headers if request.headers.get(name)), "")

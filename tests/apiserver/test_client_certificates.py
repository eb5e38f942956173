"""Who a client is by its certificate: a user of the client CA, a front proxy, or nobody."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

import aiohttp
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.asymmetric.types import CertificateIssuerPrivateKeyTypes
from cryptography.x509.oid import NameOID

from apiserver.auth import User
from apiserver.authentication import StaticTokens
from apiserver.certificates import KeyPair, ServingTLS, write_private
from apiserver.clientcertificates import AuthorityPool, ClientCertificates, RequestHeaders
from apiserver.connections import openssl
from apiserver.issuing import create_authority, issue, self_signed
from apiserver.listener import Listener
from tests.apiserver.conftest import bare_server


@dataclass
class Proxied:
    """A TLS server that knows a client CA and a front-proxy CA, and a token."""

    url: str
    serving: ServingTLS
    clients: KeyPair
    front: KeyPair
    folder: Path

    def context(self, pair: KeyPair | None) -> ssl.SSLContext:
        context = ssl.create_default_context(cadata=self.serving.pair.certificate.decode())
        if pair is not None:
            for name, data in (("c.crt", pair.certificate), ("c.key", pair.key)):
                write_private(self.folder / name, data)
            context.load_cert_chain(self.folder / "c.crt", self.folder / "c.key")
        return context

    async def ask(self, pair: KeyPair | None, headers: list[tuple[str, str]] = ()) -> list[object]:  # type: ignore[assignment]
        async with (
            aiohttp.ClientSession() as session,
            session.get(f"{self.url}/whoami", ssl=self.context(pair), headers=headers) as response,
        ):
            return await response.json()


@pytest.fixture
async def proxied(tmp_path: Path) -> AsyncIterator[Proxied]:
    clients, front = create_authority("clients"), create_authority("front")
    serving = ServingTLS(self_signed("server", ["127.0.0.1"]), clients.certificate + front.certificate)
    server = bare_server(
        authenticators=[
            RequestHeaders(AuthorityPool(front.certificate), ["front-proxy-client"]),
            ClientCertificates(AuthorityPool(clients.certificate)),
            StaticTokens({"secret": User("carol")}),
        ]
    )
    listener = Listener(server)
    host, port = await listener.listen("127.0.0.1", 0, tls=serving.context)
    yield Proxied(f"https://{host}:{port}", serving, clients, front, tmp_path)
    await listener.close(grace=1)


REMOTE = [
    ("X-Remote-User", "bob"),
    ("X-Remote-Group", "a"),
    ("X-Remote-Group", "b"),
    ("X-Remote-Extra-Scopes", "x"),
]
AS_ADMIN = [("X-Remote-User", "admin"), ("X-Remote-Group", "system:masters")]
TOKEN = ("Authorization", "Bearer secret")
ANONYMOUS = ["system:anonymous", ["system:unauthenticated"], {}]


def made(
    issuer: KeyPair, name: str, *, authority: bool = False, starts: float = -1, ends: float = 24
) -> KeyPair:
    """A certificate without any usage, by a CA or an intermediate one; hours from now."""
    key = ec.generate_private_key(ec.SECP256R1())
    now = datetime.now(UTC)
    signing_key = serialization.load_pem_private_key(issuer.key, None)
    assert isinstance(signing_key, ec.EllipticCurvePrivateKey)
    builder = (
        x509.CertificateBuilder()
        .subject_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)] if name else []))
        .issuer_name(issuer.leaf.subject)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now + timedelta(hours=starts))
        .not_valid_after(now + timedelta(hours=ends))
        .public_key(key.public_key())
    )
    if authority:
        builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    pem = builder.sign(signing_key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
    form = serialization.PrivateFormat.PKCS8
    private = key.private_bytes(serialization.Encoding.PEM, form, serialization.NoEncryption())
    return KeyPair(pem + issuer.certificate, private)


async def test_client_certificates(proxied: Proxied) -> None:
    alice = issue(proxied.clients, "alice", organizations=["dev", "ops"], client=True)
    assert await proxied.ask(alice) == ["alice", ["dev", "ops", "system:authenticated"], {}]
    assert await proxied.ask(None) == ANONYMOUS
    # A certificate of the proxies' CA makes nobody a user.
    assert await proxied.ask(issue(proxied.front, "alice", client=True)) == ANONYMOUS


def sequence(*parts: bytes) -> bytes:
    """ASN.1, DER, of 128 bytes or more."""
    content = b"".join(parts)
    length = len(content).to_bytes(1 if len(content) < 256 else 2, "big")
    return bytes([0x30, 0x80 + len(length)]) + length + content


SHA256, SHA1 = bytes.fromhex("300a06082a8648ce3d040302"), bytes.fromhex("300906072a8648ce3d0401")


def rewritten(issuer: KeyPair, name: str, *, first_version: bool = False, sha1: bool = False) -> KeyPair:
    """A certificate that no library makes any more: X.509 v1, as ``openssl x509 -req`` does where nobody asks
    for extensions, or with a signature over SHA-1."""
    third = made(issuer, name)
    version = b"\xa0\x03\x02\x01\x02"
    _, found, content = third.leaf.tbs_certificate_bytes.partition(version)
    assert found
    assert SHA256 in content
    algorithm = SHA1 if sha1 else SHA256
    content = sequence(b"" if first_version else version, content.replace(SHA256, algorithm))
    key = serialization.load_pem_private_key(issuer.key, None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    signature = b"\0" + key.sign(content, ec.ECDSA(hashes.SHA1() if sha1 else hashes.SHA256()))
    whole = sequence(content, algorithm, b"\x03" + bytes([len(signature)]) + signature)
    return KeyPair(x509.load_der_x509_certificate(whole).public_bytes(serialization.Encoding.PEM), third.key)


async def test_a_certificate_of_the_first_version_counts(proxied: Proxied) -> None:
    pair = rewritten(proxied.clients, "erin", first_version=True)
    assert pair.leaf.version is x509.Version.v1
    assert (await proxied.ask(pair))[0] == "erin"
    # It is no authority, whoever signed it.
    assert await proxied.ask(made(pair, "dave")) == ANONYMOUS


def test_authorities_with_keys_of_every_kind_count() -> None:
    """What clusters have: RSA by kubeadm, curves and Ed25519 by their administrators."""
    for key in (
        ed25519.Ed25519PrivateKey.generate(),
        ec.generate_private_key(ec.SECP384R1()),
        rsa.generate_private_key(65537, 2048),
    ):
        authority, client = signed_by(key)
        assert AuthorityPool(authority).verified((client,)) is not None, type(key)


def test_signatures_over_broken_hashes_count_for_nothing() -> None:
    clients = create_authority("clients")
    for sha1 in (False, True):
        leaf = rewritten(clients, "alice", sha1=sha1).leaf.public_bytes(serialization.Encoding.DER)
        assert (AuthorityPool(clients.certificate).verified((leaf,)) is None) == sha1


def signed_by(key: CertificateIssuerPrivateKeyTypes) -> tuple[bytes, bytes]:
    """An authority (PEM) and a client's certificate (DER)."""
    now = datetime.now(UTC)
    issuer, client = (
        x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)]) for text in ("authority", "frank")
    )
    digest = None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256()
    found = []
    for name, public in (
        (issuer, key.public_key()),
        (client, ec.generate_private_key(ec.SECP256R1()).public_key()),
    ):
        builder = x509.CertificateBuilder().issuer_name(issuer).subject_name(name).public_key(public)
        builder = builder.serial_number(x509.random_serial_number())
        builder = builder.not_valid_before(now - timedelta(hours=1)).not_valid_after(now + timedelta(hours=1))
        builder = builder.add_extension(x509.BasicConstraints(name is issuer, None), critical=True)
        found.append(builder.sign(key, digest))
    return found[0].public_bytes(serialization.Encoding.PEM), found[1].public_bytes(
        serialization.Encoding.DER
    )


async def test_a_chain_with_an_intermediate_authority(proxied: Proxied) -> None:
    between = made(proxied.clients, "between", authority=True)
    assert (await proxied.ask(made(between, "dave")))[0] == "dave"
    alone = made(between, "dave")
    alone = KeyPair(alone.leaf.public_bytes(serialization.Encoding.PEM), alone.key)
    assert await proxied.ask(alone) == ANONYMOUS
    # Whoever has an ordinary certificate of the CA is no authority.
    assert await proxied.ask(made(made(proxied.clients, "user"), "dave")) == ANONYMOUS


Make = Callable[[Proxied], KeyPair]
WORTHLESS: dict[str, Make] = {
    "of an unrelated authority": lambda _: issue(create_authority("clients"), "alice", client=True),
    "expired": lambda p: issue(p.clients, "alice", client=True, lifetime=timedelta(minutes=30)),
    "not valid yet": lambda p: made(p.clients, "alice", starts=1),
    "for servers": lambda p: issue(p.clients, "alice", names=["alice.example"]),
    "of an expired authority": lambda p: issue(
        create_authority("clients", timedelta(minutes=30)), "alice", client=True
    ),
    "without a name": lambda p: made(p.clients, ""),
}


@pytest.mark.parametrize("make", WORTHLESS.values(), ids=list(WORTHLESS))
async def test_a_worthless_certificate_is_no_credential_and_no_obstacle(proxied: Proxied, make: Make) -> None:
    pair = make(proxied)
    assert await proxied.ask(pair) == ANONYMOUS
    assert await proxied.ask(pair, AS_ADMIN) == ANONYMOUS
    assert (await proxied.ask(pair, [TOKEN, *AS_ADMIN]))[0] == "carol"


async def test_request_headers_count_only_from_the_front_proxy(proxied: Proxied) -> None:
    front = issue(proxied.front, "front-proxy-client", client=True)
    expected = ["bob", ["a", "b", "system:authenticated"], {"scopes": ["x"]}]
    assert await proxied.ask(front, REMOTE) == expected
    assert await proxied.ask(issue(proxied.front, "somebody", client=True), REMOTE) == ANONYMOUS
    alice = issue(proxied.clients, "alice", client=True)
    assert (await proxied.ask(alice, REMOTE))[0] == "alice"
    assert await proxied.ask(None, REMOTE) == ANONYMOUS
    assert (await proxied.ask(None, [TOKEN, *REMOTE]))[0] == "carol"


async def test_a_client_named_as_the_front_proxy_does_not_become_admin(proxied: Proxied) -> None:
    impostor = issue(proxied.clients, "front-proxy-client", client=True)
    answer = await proxied.ask(impostor, AS_ADMIN)
    assert answer == ["front-proxy-client", ["system:authenticated"], {}]


async def test_where_handshakes_verify_worthless_certificates_end_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(openssl, "_KNOWN", False)
    clients = create_authority("clients")
    serving = ServingTLS(self_signed("server", ["127.0.0.1"]), clients.certificate, ask_clients=True)
    assert not serving.takes_any
    server = bare_server(authenticators=[ClientCertificates(AuthorityPool(clients.certificate))])
    listener = Listener(server)
    host, port = await listener.listen("127.0.0.1", 0, tls=serving.context)
    strict = Proxied(f"https://{host}:{port}", serving, clients, clients, tmp_path)
    try:
        assert (await strict.ask(issue(clients, "alice", client=True)))[0] == "alice"
        assert await strict.ask(None) == ANONYMOUS
        with pytest.raises(aiohttp.ClientError):
            await strict.ask(issue(create_authority("clients"), "alice", client=True))
    finally:
        await listener.close(grace=1)


async def test_while_front_proxies_are_unknown_they_are_asked_to_come_again(tmp_path: Path) -> None:
    front = create_authority("front")
    pool = AuthorityPool()
    headers = RequestHeaders(pool, known=False)
    serving = ServingTLS(self_signed("server", ["127.0.0.1"]), ask_clients=True)
    listener = Listener(bare_server(authenticators=[headers]))
    host, port = await listener.listen("127.0.0.1", 0, tls=serving.context)
    server = Proxied(f"https://{host}:{port}", serving, front, front, tmp_path)
    proxy = issue(front, "front-proxy-client", client=True)
    try:
        assert (await server.ask(proxy, REMOTE))["code"] == 503  # type: ignore[call-overload]
        assert await server.ask(None, REMOTE) == ANONYMOUS
        pool.replace(front.certificate)
        headers.known = True
        assert await server.ask(None, REMOTE) == ANONYMOUS
        assert not headers.seen("127.0.0.1")
        assert (await server.ask(proxy, REMOTE))[0] == "bob"
        assert headers.seen("127.0.0.1")
        # With another authority the same certificate is worth nothing any more.
        pool.replace(create_authority("front").certificate)
        assert await server.ask(proxy, REMOTE) == ANONYMOUS
        pool.replace(b"-----BEGIN CERTIFICATE-----\nnonsense\n-----END CERTIFICATE-----\n")
        assert "cannot be read" in pool.problem
        assert await server.ask(proxy, REMOTE) == ANONYMOUS
    finally:
        await listener.close(grace=1)


async def test_a_certificate_is_replaced_while_serving(proxied: Proxied) -> None:
    old = proxied.serving.pair
    proxied.serving.reload(self_signed("server", ["127.0.0.1"]))
    assert await proxied.ask(None) == ANONYMOUS
    stale = ssl.create_default_context(cadata=old.certificate.decode())
    async with aiohttp.ClientSession() as session:
        with pytest.raises(aiohttp.ClientConnectorCertificateError):
            await session.get(f"{proxied.url}/whoami", ssl=stale)
    current = proxied.serving.pair
    with pytest.raises(ssl.SSLError):
        proxied.serving.reload(KeyPair(current.certificate, old.key))
    assert proxied.serving.pair is current

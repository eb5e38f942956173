"""A cluster's authorities, certificates and keys as files of one directory, and kubeconfigs with them."""

from __future__ import annotations

import base64
from collections.abc import Sequence
from pathlib import Path

import yaml
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from apiserver.certificates import KeyPair, write_private
from apiserver.issuing import create_authority, issue


class Keys:
    """``NAME.crt`` and ``NAME.key`` of each certificate, ``sa.key`` for the tokens of ServiceAccounts."""

    def __init__(self, directory: Path, url: str, names: Sequence[str]) -> None:
        """``url`` is the API server's, ``names`` are those that its certificate is good for."""
        self.directory = directory
        self.url = url
        directory.mkdir(parents=True, exist_ok=True)
        self.authority = create_authority("kubernetes-ca")
        self.front_proxy_authority = create_authority("front-proxy-ca")
        (directory / "ca.crt").write_bytes(self.authority.certificate)
        write_private(directory / "ca.key", self.authority.key)
        (directory / "front-proxy-ca.crt").write_bytes(self.front_proxy_authority.certificate)
        self.server("server", "kube-apiserver", names)
        self._write(
            "front-proxy-client", issue(self.front_proxy_authority, "front-proxy-client", client=True)
        )
        key = ec.generate_private_key(ec.SECP256R1())
        pem = key.private_bytes(  # "EC PRIVATE KEY", the form that kube-apiserver takes a public key from
            serialization.Encoding.PEM,
            serialization.PrivateFormat.TraditionalOpenSSL,
            serialization.NoEncryption(),
        )
        write_private(directory / "sa.key", pem)

    def server(self, file: str, common_name: str, names: Sequence[str]) -> None:
        self._write(file, issue(self.authority, common_name, names=names))

    def client(self, file: str, common_name: str, groups: Sequence[str] = ()) -> None:
        self._write(file, issue(self.authority, common_name, organizations=groups, client=True))

    def _write(self, file: str, pair: KeyPair) -> None:
        (self.directory / f"{file}.crt").write_bytes(pair.certificate)
        write_private(self.directory / f"{file}.key", pair.key)

    def user(self, path: Path, name: str, groups: Sequence[str] = ()) -> Path:
        """A kubeconfig with a client certificate for somebody."""
        pair = issue(self.authority, name, organizations=groups, client=True)
        credentials = {
            "client-certificate-data": base64.b64encode(pair.certificate).decode(),
            "client-key-data": base64.b64encode(pair.key).decode(),
        }
        return self.kubeconfig(path, credentials)

    def kubeconfig(self, path: Path, credentials: dict[str, str]) -> Path:
        cluster = {"server": self.url, "certificate-authority": str(self.directory / "ca.crt")}
        document = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "user", "user": credentials}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "user"}}],
            "current-context": "test",
        }
        write_private(path, yaml.safe_dump(document).encode())
        return path

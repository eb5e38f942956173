"""Tokens from a kubeconfig's ``auth-provider``, which is ``oidc`` or ``gcp``.

kubernetes-asyncio's loader is not an option: it sends refresh tokens without verifying the issuer's
certificate, and importing it would slow antctl down.
"""

from __future__ import annotations

import base64
import http.client
import shlex
import ssl
import time
import urllib.request
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Annotated, Any
from urllib.parse import quote_plus, urlencode

import msgspec

from client.credentials import MARGIN, MAX_AGE, CachedCredentials, Credential, run_command
from client.endpoint import tls_context
from runtime import userfiles
from runtime.errors import ConfigurationError
from runtime.userfiles import UserFileError

ISSUER_TIMEOUT = 30.0  # seconds
_MAX_RESPONSE = 1 << 20  # bytes


class _Discovery(msgspec.Struct):
    token_endpoint: str


class _Tokens(msgspec.Struct):
    id_token: Annotated[str, msgspec.Meta(min_length=1)]
    refresh_token: str | None = None


class _Claims(msgspec.Struct):
    exp: float | None = None


class _OIDC(msgspec.Struct, rename="kebab"):
    id_token: str = ""
    refresh_token: str = ""
    client_id: str = ""
    client_secret: str = ""
    idp_issuer_url: str = ""
    idp_certificate_authority: str = ""
    idp_certificate_authority_data: str = ""

    def credential(self) -> Credential:
        if not self.id_token:
            return Credential(None, None)
        try:
            _, payload, _ = self.id_token.split(".")
            claims = msgspec.json.decode(base64.urlsafe_b64decode(payload + "=="), type=_Claims)
        except (ValueError, msgspec.DecodeError):
            raise ConfigurationError("the id-token is not a JSON Web Token: log in again") from None
        return Credential(self.id_token, claims.exp)

    def refresh(self) -> None:
        if not self.refresh_token:
            raise ConfigurationError("it has neither a valid id-token nor a refresh-token: log in again")
        issuer = self.idp_issuer_url.rstrip("/")
        form = {"grant_type": "refresh_token", "refresh_token": self.refresh_token}
        try:
            discovery = self._request(f"{issuer}/.well-known/openid-configuration")
            url = msgspec.json.decode(discovery, type=_Discovery).token_endpoint
            tokens = msgspec.json.decode(self._request(url, form), type=_Tokens)
        except (OSError, ValueError, http.client.HTTPException, msgspec.DecodeError, UserFileError) as error:
            raise ConfigurationError(
                f"the issuer {issuer!r} did not refresh the id-token: {error}. "
                "Check idp-issuer-url and idp-certificate-authority, or log in again."
            ) from error
        self.id_token, self.refresh_token = tokens.id_token, tokens.refresh_token or self.refresh_token

    def _request(self, url: str, form: dict[str, str] | None = None) -> bytes:
        """Get a URL, or post a form to it with the client's credentials."""
        if not url.startswith("https://"):
            raise ValueError(f"{url!r} is not an HTTPS URL")
        request = urllib.request.Request(url, headers={"Accept": "application/json"})  # noqa: S310
        if form:
            client = f"{quote_plus(self.client_id)}:{quote_plus(self.client_secret)}".encode()
            request.add_unredirected_header("Authorization", f"Basic {base64.b64encode(client).decode()}")
            request.data = urlencode(form).encode()
        with urllib.request.urlopen(request, timeout=ISSUER_TIMEOUT, context=self._tls()) as response:  # noqa: S310
            if not response.url.startswith("https://"):
                raise ValueError(f"{url!r} redirects to a URL without HTTPS")
            return bytes(response.read(_MAX_RESPONSE))

    def _tls(self) -> ssl.SSLContext:
        if self.idp_certificate_authority_data:
            return tls_context(base64.b64decode(self.idp_certificate_authority_data))
        file = self.idp_certificate_authority
        return tls_context(userfiles.read(file) if file else None)


def _field(document: object, path: str) -> object:
    """Return the value at a JSONPath such as ``{.credential.access_token}``, or None if there is none."""
    for key in path.strip("{}$. ").split("."):
        document = document.get(key) if isinstance(document, dict) else None
    return document


class _GCP(msgspec.Struct, rename="kebab"):
    access_token: str = ""
    expiry: datetime | None = None
    cmd_path: str = ""
    cmd_args: str = ""
    token_key: str = "{.credential.access_token}"
    expiry_key: str = "{.credential.token_expiry}"

    def credential(self) -> Credential:
        return Credential(self.access_token, self.expiry.timestamp() if self.expiry else None)

    def refresh(self) -> None:
        if not self.cmd_path:
            raise ConfigurationError("it has neither a valid access-token nor a cmd-path: log in again")
        try:
            output = run_command([self.cmd_path, *shlex.split(self.cmd_args)], "Correct cmd-path.")
            document = msgspec.json.decode(output)
            token = msgspec.convert(_field(document, self.token_key) or None, str)
            expiry = msgspec.convert(_field(document, self.expiry_key), datetime | None)
        except (ValueError, msgspec.DecodeError) as error:
            raise ConfigurationError(
                f"{self.cmd_path} returned no token: {error}. Check cmd-args, token-key and expiry-key."
            ) from None
        self.access_token, self.expiry = token, expiry or datetime.now(UTC) + timedelta(seconds=MAX_AGE)


_PROVIDERS: dict[str, type[_OIDC | _GCP]] = {"oidc": _OIDC, "gcp": _GCP}


class AuthProvider(CachedCredentials):
    """Uses the token in the kubeconfig until it expires. Refreshed tokens stay in memory."""

    _retry_seconds = 10.0  # an issuer may lock out a client that keeps failing

    def __init__(
        self,
        name: str,
        read_config: Callable[[], dict[str, Any]],
        source: str,
        max_age: float = MAX_AGE,
        error_type: type[Exception] = OSError,
    ) -> None:
        """``read_config`` returns the provider's ``config`` from the file. Raises ConfigurationError."""
        self._read_config = read_config
        self._config: object = None
        self._provider = _PROVIDERS[name]()
        try:
            super().__init__(source, max_age, error_type)
        except ConfigurationError as error:
            raise ConfigurationError(
                f"The {name} auth provider of the kubeconfig {source} cannot be used: {error}"
            ) from error

    def _fetch(self) -> Credential:
        config = self._read_config()
        if config != self._config:  # kubectl writes the tokens that it refreshes to the file
            values = {key: str(value) for key, value in config.items() if value not in (None, "")}
            try:
                self._provider = msgspec.convert(values, type(self._provider))
            except msgspec.ValidationError as error:
                raise ConfigurationError(f"{error}: correct its config") from None
            self._config = config
        token, expiry = self._provider.credential()
        if not token or (expiry is not None and expiry <= time.time() + MARGIN):
            self._provider.refresh()
        return self._provider.credential()

"""Credentials from a kubeconfig's exec plugin (client.authentication.k8s.io).

A credential is cached until its ``expirationTimestamp`` or until a server rejects it with 401. The next
request then runs the plugin again. kubernetes_asyncio's loader exposes neither the expiry nor a failure.
"""

from __future__ import annotations

import os
import ssl
from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Any

import msgspec

from client.credentials import MAX_AGE, CachedCredentials, Credential, run_command
from runtime.errors import ConfigurationError


class _Variable(msgspec.Struct):
    name: str
    value: str = ""


class _Spec(msgspec.Struct, rename="camel"):
    api_version: str
    command: str
    args: list[str] | None = None
    env: list[_Variable] | None = None
    install_hint: str | None = None
    interactive_mode: str | None = None
    provide_cluster_info: bool | None = None


class _Status(msgspec.Struct, rename="camel"):
    token: str | None = None
    client_certificate_data: str | None = None
    client_key_data: str | None = None
    expiration_timestamp: datetime | None = None


class _Output(msgspec.Struct, rename="camel"):
    api_version: str
    status: _Status


class ExecPlugin(CachedCredentials):
    """Runs a kubeconfig's exec plugin to obtain authentication headers."""

    def __init__(
        self,
        spec: object,
        cluster: Mapping[str, Any],
        source: str,
        use_certificate: Callable[[str], None],
        max_age: float = MAX_AGE,
        error_type: type[Exception] = OSError,
    ) -> None:
        """Run the plugin for the first time. Blocks. Raises ConfigurationError.

        ``use_certificate`` receives each client certificate with its key, in PEM. A later run that fails
        raises ``error_type``.
        """
        self._cluster = cluster
        self._use_certificate = use_certificate
        try:
            self._spec = msgspec.convert(spec, _Spec)
            super().__init__(source, max_age, error_type)
        except (msgspec.ValidationError, ConfigurationError) as error:
            raise ConfigurationError(
                f"The exec plugin of the kubeconfig {source} cannot be used: {error}"
            ) from error

    def _fetch(self) -> Credential:
        command, version = self._spec.command, self._spec.api_version
        try:
            output = msgspec.json.decode(self._run(), type=_Output)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise ConfigurationError(f"{command} did not print an ExecCredential: {error}") from None
        if output.api_version != version:
            raise ConfigurationError(
                f"{command} uses {output.api_version}, not {version}: correct apiVersion"
            )
        status = output.status
        if status.client_certificate_data and status.client_key_data:
            try:
                self._use_certificate(f"{status.client_certificate_data}\n{status.client_key_data}")
            except ssl.SSLError as error:
                raise ConfigurationError(
                    f"{command} returned an invalid certificate or key: {error}"
                ) from error
        elif not status.token:
            raise ConfigurationError(f"{command} returned neither a token nor a certificate with its key")
        expiry = status.expiration_timestamp
        return Credential(status.token, expiry.timestamp() if expiry else None)

    def _run(self) -> bytes:
        spec = self._spec
        interactive = spec.interactive_mode != "Never" and os.isatty(0)
        request: dict[str, Any] = {"interactive": interactive}
        if spec.provide_cluster_info:
            request["cluster"] = self._cluster
        info = {"apiVersion": spec.api_version, "kind": "ExecCredential", "spec": request}
        environment = os.environ | {variable.name: variable.value for variable in spec.env or ()}
        environment["KUBERNETES_EXEC_INFO"] = msgspec.json.encode(info).decode()
        remedy = spec.install_hint or "Install it, or correct command."
        return run_command([spec.command, *(spec.args or ())], remedy, environment, interactive)

"""Credentials from a kubeconfig's exec plugin (client.authentication.k8s.io).

A credential is cached until its ``expirationTimestamp`` or until a server rejects it with 401. The next
request then runs the plugin again. kubernetes_asyncio's loader exposes neither the expiry nor a failure.
"""

from __future__ import annotations

import asyncio
import os
import ssl
import subprocess
import threading
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from datetime import datetime
from typing import Any, NamedTuple

import msgspec

from client.endpoint import RenewableCredentials
from runtime.errors import ConfigurationError

MAX_AGE = 240.0  # seconds for which a credential without expirationTimestamp is used
MARGIN = 10.0  # seconds before its expiry at which a credential is renewed
TIMEOUT = 120.0  # seconds that a plugin may take when it has no terminal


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


class _Credential(NamedTuple):
    headers: dict[str, str]
    renew_at: float  # seconds since the epoch: the monotonic clock stops while a laptop sleeps


class ExecPlugin(RenewableCredentials):
    """Runs a kubeconfig's exec plugin to obtain authentication headers. Concurrent requests share one run."""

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
        self._source = source
        self._use_certificate = use_certificate
        self._max_age = max_age
        self._error_type = error_type
        self._lock = threading.Lock()
        self._executor = ThreadPoolExecutor(1, "exec-plugin")
        self._renewal: Future[dict[str, str]] | None = None
        try:
            self._spec = msgspec.convert(spec, _Spec)
            self._credential = self._fetch()
        except (msgspec.ValidationError, ConfigurationError) as error:
            raise ConfigurationError(
                f"The exec plugin of the kubeconfig {source} cannot be used: {error}"
            ) from error

    async def __call__(self) -> dict[str, str]:
        with self._lock:
            if time.time() < self._credential.renew_at:
                return self._credential.headers
            if self._renewal is None or self._renewal.done():
                self._renewal = self._executor.submit(self._renew)
            renewal = self._renewal
        try:
            asyncio.get_running_loop()
        except RuntimeError:  # antctl runs this coroutine without an event loop
            return renewal.result()
        return await asyncio.shield(asyncio.wrap_future(renewal))

    def reject(self, authorization: str | None) -> None:
        with self._lock:
            if authorization == self._credential.headers.get("Authorization"):
                self._credential = self._credential._replace(renew_at=0)

    def _renew(self) -> dict[str, str]:
        try:
            credential = self._fetch()
        except ConfigurationError as error:
            raise self._error_type(f"the credentials of {self._source} cannot be renewed: {error}") from error
        with self._lock:
            self._credential = credential
        return credential.headers

    def _fetch(self) -> _Credential:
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
        now, lifetime = time.time(), self._max_age
        if status.expiration_timestamp is not None:
            remaining = status.expiration_timestamp.timestamp() - now
            lifetime = max(remaining - MARGIN, remaining / 2)
        return _Credential(
            {"Authorization": f"Bearer {status.token}"} if status.token else {}, now + lifetime
        )

    def _run(self) -> bytes:
        """Return the plugin's output. Its messages, such as a login prompt, go to our standard error."""
        spec = self._spec
        interactive = spec.interactive_mode != "Never" and os.isatty(0)
        request: dict[str, Any] = {"interactive": interactive}
        if spec.provide_cluster_info:
            request["cluster"] = self._cluster
        info = {"apiVersion": spec.api_version, "kind": "ExecCredential", "spec": request}
        environment = os.environ | {variable.name: variable.value for variable in spec.env or ()}
        environment["KUBERNETES_EXEC_INFO"] = msgspec.json.encode(info).decode()
        # The errors of subprocess quote the arguments, which may hold secrets.
        try:
            return subprocess.check_output(
                [spec.command, *(spec.args or ())],
                env=environment,
                stdin=None if interactive else subprocess.DEVNULL,
                timeout=None if interactive else TIMEOUT,
            )
        except subprocess.CalledProcessError as error:
            problem = f"exited with status {error.returncode}"
        except subprocess.TimeoutExpired:
            problem = f"did not finish within {TIMEOUT:g} s"
        except (OSError, ValueError) as error:
            problem = f"cannot be started: {error}. {spec.install_hint or 'Install it, or correct command.'}"
        raise ConfigurationError(f"{spec.command} {problem}")

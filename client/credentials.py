"""Cache credentials that a command or another server issues, and renew them in a thread."""

from __future__ import annotations

import asyncio
import subprocess
import threading
import time
from abc import abstractmethod
from collections.abc import Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import NamedTuple

from client.endpoint import RenewableCredentials, checked_token
from runtime.errors import ConfigurationError

MAX_AGE = 240.0  # seconds for which a credential without an expiry is used
MARGIN = 10.0  # seconds before its expiry at which a credential is renewed
TIMEOUT = 120.0  # seconds that a command may take when it has no terminal


class Credential(NamedTuple):
    token: str | None  # None if a client certificate authenticates
    expiry: float | None  # seconds since the epoch: the monotonic clock stops while a laptop sleeps


class CachedCredentials(RenewableCredentials):
    """Keeps a credential until it expires or a server rejects it. Concurrent requests share one renewal."""

    _retry_seconds = 0.0  # how long requests get the error of a failed renewal before the next attempt

    def __init__(self, source: str, max_age: float, error_type: type[Exception]) -> None:
        """Fetch the first credential. Blocks. Raises ConfigurationError.

        ``source`` is the kubeconfig's path. A renewal that fails raises ``error_type``.
        """
        self._source = source
        self._max_age = max_age
        self._error_type = error_type
        self._lock = threading.Lock()
        self._executor = ThreadPoolExecutor(1, "credentials")
        self._renewal: Future[dict[str, str]] | None = None
        self._headers: dict[str, str] = {}
        self._renew_at = self._retry_at = 0.0
        self._store(self._fetch())

    @abstractmethod
    def _fetch(self) -> Credential:
        """Return a current credential. May block. Raises ConfigurationError, which quotes no secret."""

    async def __call__(self) -> dict[str, str]:
        with self._lock:
            if time.time() < self._renew_at:
                return self._headers
            if self._renewal is None or (self._renewal.done() and time.monotonic() >= self._retry_at):
                self._renewal = self._executor.submit(self._renew)
            renewal = self._renewal
        try:
            asyncio.get_running_loop()
        except RuntimeError:  # antctl runs this coroutine without an event loop
            return renewal.result()
        return await asyncio.shield(asyncio.wrap_future(renewal))

    def reject(self, authorization: str | None) -> None:
        with self._lock:
            if authorization == self._headers.get("Authorization"):
                self._renew_at = 0

    def _renew(self) -> dict[str, str]:
        try:
            self._store(self._fetch())
        except ConfigurationError as error:
            self._retry_at = time.monotonic() + self._retry_seconds
            raise self._error_type(f"the credentials of {self._source} cannot be renewed: {error}") from error
        return self._headers

    def _store(self, credential: Credential) -> None:
        token = credential.token and checked_token(credential.token, "its user")
        now, lifetime = time.time(), self._max_age
        if credential.expiry is not None:
            remaining = credential.expiry - now
            lifetime = max(remaining - MARGIN, remaining / 2)
        with self._lock:
            self._headers = {"Authorization": f"Bearer {token}"} if token else {}
            self._renew_at = now + lifetime


def run_command(
    command: Sequence[str],
    remedy: str,
    environment: Mapping[str, str] | None = None,
    interactive: bool = False,
) -> bytes:
    """Return a command's output. Its messages, such as a login prompt, go to our standard error.

    Raises ConfigurationError, which includes ``remedy`` if the command cannot be started.
    """
    # The errors of subprocess quote the arguments, which may hold secrets.
    try:
        return subprocess.check_output(
            command,
            env=environment,
            stdin=None if interactive else subprocess.DEVNULL,
            timeout=None if interactive else TIMEOUT,
        )
    except subprocess.CalledProcessError as error:
        problem = f"exited with status {error.returncode}"
    except subprocess.TimeoutExpired:
        problem = f"did not finish within {TIMEOUT:g} s"
    except (OSError, ValueError) as error:
        problem = f"cannot be started: {error}. {remedy}"
    raise ConfigurationError(f"{command[0]} {problem}")

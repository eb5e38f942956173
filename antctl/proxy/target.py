"""The proxy's backend, and the credentials that are sent to it."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from multidict import CIMultiDict

from antctl.errors import CommandError

if TYPE_CHECKING:
    from client.endpoint import Endpoint

LOOK_AGAIN_SECONDS = 5.0

# Headers that carry credentials or claim an identity.
_CREDENTIALS = ("authorization", "cookie")
_CLAIMS = ("impersonate-", "x-remote-")


class Target:
    """The controller or agent behind the proxy. It is looked up again if its address or certificate
    changes.
    """

    def __init__(self, find: Callable[[], Endpoint], *, own_credentials: bool) -> None:
        """Set up a backend that ``find`` locates; ``find`` blocks and may raise CommandError.

        With ``own_credentials``, as for an agent, the request's credentials are never forwarded.
        """
        self._find = find
        self._own_credentials = own_credentials
        self._found = time.monotonic()
        self.endpoint = find()

    async def headers(self, given: CIMultiDict[str]) -> CIMultiDict[str]:
        """Return the request's headers with the backend's credentials. Raises CommandError."""
        if self._own_credentials:
            kept = CIMultiDict((name, value) for name, value in given.items() if not _tells_who(name))
            kept.update(await self.endpoint.headers())
            return kept
        sent = given.copy()
        if "Authorization" not in sent:
            sent.update(await self.endpoint.headers())
        if "Impersonate-User" not in sent:
            sent.extend(self.endpoint.acting_as)
        return sent

    async def look_again(self) -> bool:
        """After a connection failure, look the backend up again (rate-limited) and return whether
        it moved.
        """
        if time.monotonic() - self._found < LOOK_AGAIN_SECONDS:
            return False
        self._found = time.monotonic()
        try:
            self.endpoint = await asyncio.to_thread(self._find)
        except CommandError:
            return False
        return True


def _tells_who(name: str) -> bool:
    lower = name.lower()
    return lower in _CREDENTIALS or lower.startswith(_CLAIMS)

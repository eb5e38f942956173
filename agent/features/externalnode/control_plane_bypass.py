"""Exempt the agent's control plane connections from policies, so that a drop-all rule can be undone."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Iterable
from contextlib import suppress
from ipaddress import ip_network
from urllib.parse import urlsplit

from agent.config.externalnode import BypassRule

LOOK = 0.5  # seconds between checks for changed URLs
RESOLVE = 30.0  # seconds between DNS lookups


class ControlPlaneBypass:
    """Maintains bypass rules for the current ``urls`` of the Kubernetes API and antrea-controller."""

    def __init__(self, urls: Callable[[], Iterable[str]]) -> None:
        self._urls = urls
        self._rules: dict[str, list[BypassRule]] = {}

    @property
    def rules(self) -> list[BypassRule]:
        return [rule for rules in self._rules.values() for rule in rules]

    async def refresh(self) -> None:
        """Resolve the URLs and rebuild the rules. A name that fails to resolve keeps its previous rules."""
        urls = sorted(set(self._urls()))
        self._rules = {url: await _rules_for(url) or self._rules.get(url, []) for url in urls}

    async def follow(self, changed: Callable[[], None]) -> None:
        """Refresh the rules until cancelled, and call ``changed`` when they change."""
        while True:
            for _ in range(int(RESOLVE / LOOK)):
                await asyncio.sleep(LOOK)
                if set(self._urls()) != self._rules.keys():
                    break
            before = self.rules
            await self.refresh()
            if self.rules != before:
                changed()


async def _rules_for(url: str) -> list[BypassRule]:
    with suppress(OSError, ValueError):
        parts = urlsplit(url)
        port = parts.port or (80 if parts.scheme == "http" else 443)
        async with asyncio.timeout(10):
            found = await asyncio.get_running_loop().getaddrinfo(
                parts.hostname, port, type=socket.SOCK_STREAM
            )
        cidrs = sorted({str(ip_network(str(entry[4][0]).partition("%")[0])) for entry in found})
        return [BypassRule(direction="egress", protocol="tcp", cidr=cidr, port=port) for cidr in cidrs]
    return []

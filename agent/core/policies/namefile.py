"""Store the addresses of domain names, so that FQDN rules keep them across a restart of the agent.

A Pod that has cached a response does not query again. Expiry times are not stored: the agent queries every
name at its start. ``names.json`` maps each name to its addresses, and is what older releases read.
``names-by-namespace.json`` has one such map for each Namespace, and the shared one under ``*``.
"""

from __future__ import annotations

import asyncio
import ipaddress
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

import msgspec

from agent.core.policies.fqdn_cache import FQDNCache
from agent.core.policies.namespace_names import NamespaceNames
from agent.datapath.pipeline.cookies import write_atomically
from agent.net.model import IPAddress
from runtime import log

logger = log.get(__name__)

SHARED = "*"
_Known = Mapping[str, Iterable[IPAddress]]


class NameFile:
    def __init__(self, path: Path) -> None:
        self._path = path
        self._scoped_path = path.with_stem(f"{path.stem}-by-namespace")

    def load(self) -> Iterator[tuple[str, Mapping[IPAddress, float]]]:
        """Yield the stored names and their addresses, each with a TTL of 0."""
        try:
            known = msgspec.json.decode(self._path.read_bytes(), type=dict[str, list[str]])
            for name, addresses in known.items():
                yield name, {ipaddress.ip_address(text): 0.0 for text in addresses}
        except FileNotFoundError:
            return
        except (OSError, ValueError) as error:
            logger.warning("%s cannot be read (%s): querying the names again", self._path, error)

    def load_scoped(self) -> list[tuple[str, str, Mapping[IPAddress, float]]]:
        """Return (Namespace, domain name, addresses) for each stored name, with TTLs of 0.

        Names that an older release stored apply to all Namespaces.
        """
        try:
            if not self._scoped_path.exists() or self._was_rolled_back():
                return [(SHARED, name, addresses) for name, addresses in self.load()]
            stored = msgspec.json.decode(self._scoped_path.read_bytes(), type=dict[str, dict[str, list[str]]])
            return [
                (namespace, name, dict.fromkeys(map(ipaddress.ip_address, addresses), 0.0))
                for namespace, known in stored.items()
                for name, addresses in known.items()
            ]
        except (OSError, ValueError) as error:
            logger.warning("Failed to read %s, querying the names again: %s", self._scoped_path, error)
            return []

    def _was_rolled_back(self) -> bool:
        """Return whether an older release ran last, which shows in ``names.json`` being the newer file."""
        return self._path.exists() and self._path.stat().st_mtime_ns > self._scoped_path.stat().st_mtime_ns

    async def save_scoped(self, names: NamespaceNames, *, for_rollback: bool = False) -> None:
        """Save each Namespace's FQDN cache. ``for_rollback`` also writes ``names.json``. Raises OSError."""
        known: list[tuple[str, _Known]] = [(SHARED, names.shared.known())]
        known += [(scope.namespace, cache.known()) for scope, cache in names.caches.items()]
        await asyncio.to_thread(self._write_scoped, known, for_rollback)

    def _write_scoped(self, known: list[tuple[str, _Known]], for_rollback: bool) -> None:
        stored: dict[str, dict[str, set[str]]] = {}
        merged: dict[str, set[IPAddress]] = {}
        for namespace, names in known:
            for name, addresses in names.items():
                stored.setdefault(namespace, {}).setdefault(name, set()).update(map(str, addresses))
                merged.setdefault(name, set()).update(addresses)
        if for_rollback:
            self._write(merged)
        write_atomically(self._scoped_path, msgspec.json.encode(stored))

    async def save(self, names: FQDNCache) -> None:
        """Save the cache to ``names.json``. Raises OSError."""
        await asyncio.to_thread(self._write, names.known())

    def _write(self, known: Mapping[str, Iterable[IPAddress]]) -> None:
        """Write ``names.json``. Call it in a thread: there may be tens of thousands of addresses."""
        texts = {name: [str(ip) for ip in addresses] for name, addresses in known.items()}
        write_atomically(self._path, msgspec.json.encode(texts))

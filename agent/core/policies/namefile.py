"""Store the addresses of domain names, so that FQDN rules keep them across a restart of the agent.

A Pod that has cached a response does not query again, so each address must also keep its expiry.

    names.json                 name → addresses; written at shutdown, for the oldest releases
    names-by-namespace.json    one such map for each Namespace, and the shared one under ``*``
    names-expiry.json          Namespace → name → address → expiry, for unexpired addresses
    names-journal/             the same for each later response, written before the Pod receives it

An address that is only in the first two files has expired, or an older release has stored it. The other two
stay true when an older release runs in between, because an expiry is a fact about a past response. Expiries
are on the monotonic clock, which a change of the time does not affect, and count only within the same boot.
"""

from __future__ import annotations

import asyncio
import functools
import ipaddress
import threading
import time
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

import msgspec

from agent.core.policies.fqdn_cache import Expiries, FQDNCache
from agent.core.policies.journal import Journal
from agent.core.policies.namespace_names import SHARED as SHARED
from agent.core.policies.namespace_names import NamespaceNames
from agent.datapath.pipeline.cookies import write_atomically
from agent.datapath.pipeline.snapshot_file import BOOT_ID
from agent.net.model import IPAddress
from runtime import log

logger = log.get(__name__)

JOURNAL_BYTES = 1 << 20  # the size at which the journal should be replaced by a snapshot
MAX_JOURNAL_BYTES = 32 << 20  # it stops growing here if snapshots fail
_Entry = tuple[str, str, Mapping[IPAddress, float]]  # Namespace, domain name, TTL by address


class _Stored(msgspec.Struct):
    """The content of ``names-expiry.json``, and of a journal record."""

    boot: str
    namespaces: dict[str, dict[str, dict[str, float]]]


class NameFile:
    def __init__(self, path: Path) -> None:
        self._path = path
        self._scoped_path = path.with_stem(f"{path.stem}-by-namespace")
        self._expiry_path = path.with_stem(f"{path.stem}-expiry")
        self._journal = Journal(path.with_name(f"{path.stem}-journal"))
        self._journal_bytes = 0
        self._failing = False  # whether the last append failed
        self._writing = threading.Lock()  # the thread of a cancelled save must not overwrite a later one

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
        """Return (Namespace, domain name, remaining TTL by address) for each stored name.

        A damaged file is reported, and the others still count.
        """
        merged = {(namespace, name): dict(found) for namespace, name, found in self._load_addresses()}
        for entries in (self._load_expiries(), *self._journal.records(_unexpired)):
            for namespace, name, addresses in entries:
                ttls = merged.setdefault((namespace, name), {})
                ttls.update({ip: max(ttl, ttls.get(ip, 0.0)) for ip, ttl in addresses.items()})
        return [(namespace, name, ttls) for (namespace, name), ttls in merged.items()]

    def _load_expiries(self) -> list[_Entry]:
        try:
            return _unexpired(self._expiry_path.read_bytes())
        except FileNotFoundError:
            return []
        except (OSError, ValueError) as error:
            logger.warning("Failed to read %s, its addresses count as expired: %s", self._expiry_path, error)
            return []

    def _load_addresses(self) -> list[_Entry]:
        """Return the addresses with TTLs of 0. Those in ``names.json`` apply to all Namespaces."""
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

    def record(self, namespace: str, name: str, addresses: Mapping[IPAddress, float]) -> bool:
        """Append a response's addresses and TTLs to the journal. Return whether ``save_scoped`` is due."""
        if self._journal_bytes < MAX_JOURNAL_BYTES:
            now = time.monotonic()
            expiries = {str(ip): round(now + ttl, 3) for ip, ttl in addresses.items()}
            try:
                payload = msgspec.json.encode(_Stored(_boot(), {namespace: {name: expiries}}))
                self._journal.append([payload])
            except OSError as error:
                if not self._failing:
                    logger.error(
                        "Failed to store the addresses of %s, a restart may lose them: %s", name, error
                    )
                self._failing = True
                return True
            self._failing = False
            self._journal_bytes += len(payload)
        return self._journal_bytes >= JOURNAL_BYTES

    def close(self) -> None:
        self._journal.close()

    async def save_scoped(self, names: NamespaceNames, *, for_rollback: bool = False) -> None:
        """Save each Namespace's FQDN cache. ``for_rollback`` also writes ``names.json``. Raises OSError."""
        caches = [(SHARED, names.shared.expiries())]
        caches += [(scope.namespace, cache.expiries()) for scope, cache in names.caches.items()]
        self._journal.close()  # later responses go into another file, which stays
        last, size = self._journal.number, self._journal_bytes
        now = time.monotonic()

        def write() -> None:
            with self._writing:
                self._write_scoped(caches, now, for_rollback)
                self._journal.drop(last)

        await asyncio.to_thread(write)
        self._journal_bytes -= size

    def _write_scoped(self, caches: list[tuple[str, Expiries]], now: float, for_rollback: bool) -> None:
        stored: dict[str, dict[str, set[str]]] = {}
        merged: dict[str, set[IPAddress]] = {}
        expiries = _Stored(_boot(), {})
        for namespace, cache in caches:
            for name, addresses in cache.names.items():
                for ip, end in addresses.items():
                    stored.setdefault(namespace, {}).setdefault(name, set()).add(text := str(ip))
                    if for_rollback:
                        merged.setdefault(name, set()).add(ip)
                    if end > cache.now:
                        ends = expiries.namespaces.setdefault(namespace, {}).setdefault(name, {})
                        ends[text] = max(round(now + end - cache.now, 3), ends.get(text, 0))
        if for_rollback:
            self._write(merged)
        write_atomically(self._scoped_path, msgspec.json.encode(stored))
        write_atomically(self._expiry_path, msgspec.json.encode(expiries))

    async def save(self, names: FQDNCache) -> None:
        """Save the cache to ``names.json``. Raises OSError."""
        await asyncio.to_thread(self._write, names.known())

    def _write(self, known: Mapping[str, Iterable[IPAddress]]) -> None:
        """Write ``names.json``. Call it in a thread: there may be tens of thousands of addresses."""
        texts = {name: [str(ip) for ip in addresses] for name, addresses in known.items()}
        write_atomically(self._path, msgspec.json.encode(texts))


@functools.cache
def _boot() -> str:
    return BOOT_ID.read_text().strip()


def _unexpired(data: bytes) -> list[_Entry]:
    """Decode stored expiries, and return the addresses that have time left. Raises ValueError."""
    try:
        now, stored = time.monotonic(), msgspec.json.decode(data, type=_Stored)
    except RecursionError as error:
        raise ValueError(error) from None
    if stored.boot != _boot():
        return []
    return [
        (namespace, name, ttls)
        for namespace, names in stored.namespaces.items()
        for name, ends in names.items()
        if (ttls := {ipaddress.ip_address(text): end - now for text, end in ends.items() if end > now})
    ]

"""Persist the controller's objects, so that the agent can start without the controller.

The layout is upstream's: one enveloped protobuf file per object (mode 0600, named by UID) in
``network-policies``, ``applied-to-groups`` and ``address-groups``. This agent adds ``egress-groups``. Writing
thousands of files is slow, so it is deferred to a thread. A journal, written *before* OVS is updated, covers
the gap, so the datapath is never ahead of the disk.

Unreadable files are logged and skipped. There is no fsync, because the directory is meant for a tmpfs.

A write failure is logged once, and enforcement continues. The next successful write starts with the missed
changes, so that no record depends on a missing one.

The file ``synced`` exists only while the stored state is complete. An agent that starts without it keeps the
existing flows until a controller has sent the full state.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
import re
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from agent.core.policies import journal, wire
from agent.core.policies.groups import Object
from agent.core.policies.journal import Journal
from agent.core.policies.objects import ORDER, Kind
from agent.core.policies.stream import Deleted, Item, Patched, Put, decode
from apis import envelope
from runtime import log
from runtime.files import replace_file

logger = log.get(__name__)

DIRECTORIES = {
    Kind.NETWORK_POLICY: "network-policies",
    Kind.APPLIED_TO_GROUP: "applied-to-groups",
    Kind.ADDRESS_GROUP: "address-groups",
    Kind.EGRESS_GROUP: "egress-groups",
}
_SAFE_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,127}")


class PolicyDisk:
    """Stores policies and groups on disk. Only ``flush`` and ``load`` are too slow for the event loop."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._journal = Journal(directory)
        self._dirty: dict[tuple[Kind, str], Object | None] = {}
        self._files: dict[tuple[Kind, str], str] = {}
        self._replayed: set[tuple[Kind, str]] = set()
        self._missing: dict[tuple[Kind, str], Object | None] = {}  # changes that failed to be journaled
        self._failures = 0
        self._synced = False
        self._synced_mark = directory / "synced"

    @property
    def has_state(self) -> bool:
        """Whether the disk holds the complete set of policies and groups, which may be empty."""
        return self._synced_mark.exists()

    @property
    def has_unflushed(self) -> bool:
        return bool(self._dirty)

    @property
    def is_behind(self) -> bool:
        """Whether a write has failed, so that a restart would lose changes."""
        return bool(self._missing)

    # --- writing ---

    def record(self, events: Iterable[tuple[Item, Object | None]]) -> None:
        """Journal the events in one write. Each comes with the resulting object, or None if deleted."""
        payloads: list[bytes] = []
        changed: dict[tuple[Kind, str], Object | None] = {}
        for event, value in events:
            payloads.append(journal.payload(event))
            assert isinstance(event, Put | Patched | Deleted)
            changed[event.kind, _name(event)] = value
        if not payloads:
            return
        self._dirty.update(changed)
        try:
            self._journal.append([*journal.whole(self._missing), *payloads])
        except OSError as error:
            if not self._missing:
                self._mark_incomplete()
                logger.error(
                    "Policies cannot be written to %s: %s. What changes now would be lost in a restart",
                    self._directory,
                    error,
                )
            self._missing.update(changed)
            self._failures += 1
            return
        self._caught_up()

    async def flush(self) -> None:
        """Bring the files up to date, then drop the journal. Raises OSError; nothing is lost then."""
        work, self._dirty = self._dirty, {}
        last, failures = self._journal.number, self._failures
        self._journal.close()
        try:
            await asyncio.to_thread(self._write_files, work)
            await asyncio.to_thread(self._journal.drop, last)
        except BaseException:
            self._dirty = {**work, **self._dirty}
            raise
        if self._failures == failures:
            self._caught_up()
            self._mark_complete()

    def _caught_up(self) -> None:
        if self._missing:
            logger.warning("Policies can be written to %s again, nothing is missing", self._directory)
            self._missing.clear()
            self._mark_complete()

    def mark_synced(self) -> None:
        """Mark the stored state as complete. If that write fails, the next flush repeats it."""
        self._synced = True
        self._mark_complete()

    def _mark_complete(self) -> None:
        if self._synced and not self._missing:
            with contextlib.suppress(OSError):
                self._make_directories()
                self._synced_mark.touch(mode=0o600)

    def _mark_incomplete(self) -> None:
        with contextlib.suppress(OSError):
            self._synced_mark.unlink()

    def close(self) -> None:
        self._journal.close()

    def _make_directories(self) -> None:
        for name in DIRECTORIES.values():
            (self._directory / name).mkdir(mode=0o700, parents=True, exist_ok=True)

    def _write_files(self, work: dict[tuple[Kind, str], Object | None]) -> None:
        """Update the files, deleting first to free space on a full disk."""
        self._make_directories()
        for (kind, name), value in work.items():
            if value is None and (old := self._files.get((kind, name))) is not None:
                (self._directory / DIRECTORIES[kind] / old).unlink(missing_ok=True)
                del self._files[kind, name]
        for (kind, name), value in work.items():
            if value is not None:
                self._write_file(kind, name, value)

    def _write_file(self, kind: Kind, name: str, value: Object) -> None:
        directory = f"{self._directory}/{DIRECTORIES[kind]}"  # pathlib would take longer than the writing
        old, new = self._files.get((kind, name)), _file_name(value)
        replace_file(f"{directory}/{new}", _enveloped(kind, value), 0o600)
        self._files[kind, name] = new
        if old is not None and old != new:
            Path(directory, old).unlink(missing_ok=True)

    # --- reading ---

    def load(self) -> Iterator[Put | Patched | Deleted]:
        """Yield the stored state as events: files (groups first), then journals. Blocking; never raises."""
        for kind in ORDER:
            directory = self._directory / DIRECTORIES[kind]
            try:
                names = sorted(os.listdir(directory))
            except FileNotFoundError:
                continue
            except OSError as error:
                logger.warning("The stored objects in %s are left out: %s", directory, error)
                self._mark_incomplete()
                continue
            for name in names:
                if name.startswith("."):
                    with contextlib.suppress(OSError):
                        (directory / name).unlink()
                    continue
                put = self._load_file(kind, f"{directory}/{name}")
                if put is not None:
                    self._files[kind, put.value.name] = name
                    yield put
        for event in self._journal.read(self._mark_incomplete):
            self._replayed.add((event.kind, _name(event)))
            yield event

    def settle(self, value_of: Callable[[Kind, str], Object | None]) -> None:
        """Schedule objects replayed from the journal for the next flush. Call it after applying ``load``."""
        for kind, name in self._replayed:
            self._dirty[kind, name] = value_of(kind, name)
        self._replayed.clear()

    def _load_file(self, kind: Kind, path: str) -> Put | None:
        try:
            with open(path, "rb", buffering=0) as file:
                body = envelope.unwrap(file.read())
            if body.kind != kind.singular:
                raise wire.WireError(f"It holds an object of kind {body.kind!r}.")
            return Put(kind, decode(kind, body.raw), body.raw)
        except (OSError, envelope.EnvelopeError, wire.WireError, ValueError) as error:
            logger.warning("The stored object %s is left out, it cannot be read: %s", path, error)
            self._mark_incomplete()
            if not isinstance(error, OSError):
                with contextlib.suppress(OSError):
                    os.unlink(path)  # or every later start would count as incomplete too
            return None


def _name(event: Put | Patched | Deleted) -> str:
    if isinstance(event, Put):
        return event.value.name
    return event.patch.name if isinstance(event, Patched) else event.name


def _file_name(value: Object) -> str:
    """Return the UID if it is a safe file name, else a digest of the name, which may contain a slash."""
    if _SAFE_NAME.fullmatch(value.uid):
        return value.uid
    return hashlib.sha256(value.name.encode()).hexdigest()


def _enveloped(kind: Kind, value: Object) -> bytes:
    return envelope.wrap(wire.API_VERSION, kind.singular, journal.message(value))

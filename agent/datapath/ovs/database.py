"""An asyncio OVSDB client: a cache of the rows that the agent needs, and awaitable transactions.

ovsdbapp runs in its own thread, and its live row objects stay there. Only copies of changed rows and
transaction results pass to the event loop, in order.

Three decisions follow from measurements with OVS 3.1:

- Unlike ovsdbapp's own, transactions do not wait for ovs-vswitchd (``next_cfg``). With vswitchd dead, that
  would block the OVSDB thread and the caller about to restart vswitchd. Callers that need a value from
  vswitchd, such as an ofport, wait for the row on the event loop.
- Only the columns in use are watched. ``statistics`` and ``status`` are rewritten every 5 s.
- Every command is idempotent, because a transaction runs twice if the server dies between commit and reply.
"""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from ovsdbapp.backend.ovs_idl import Backend, connection, idlutils, transaction
from ovsdbapp.backend.ovs_idl.command import BaseCommand
from ovsdbapp.exceptions import TimeoutException

from agent.datapath.ovs.writequeue import Outcome, WriteQueue
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)

Row = dict[str, Any]
"""The watched columns of one row: sets are lists, maps are dicts, references are UUIDs, plus ``_uuid``."""

COLUMNS: Mapping[str, tuple[str, ...]] = {
    "Open_vSwitch": ("bridges", "datapaths", "external_ids", "iface_types", "other_config", "ovs_version"),
    "Datapath": ("ct_zones",),
    "CT_Zone": ("timeout_policy",),
    "CT_Timeout_Policy": ("timeouts",),
    "Bridge": (
        "name",
        "ports",
        "datapath_id",
        "datapath_type",
        "fail_mode",
        "protocols",
        "mcast_snooping_enable",
        "external_ids",
        "other_config",
    ),
    "Port": ("name", "interfaces", "external_ids", "tag", "trunks"),
    "Interface": (
        "name",
        "type",
        "options",
        "ofport",
        "ofport_request",
        "mac",
        "mac_in_use",
        "mtu_request",
        "error",
        "link_state",
        "bfd",
        "bfd_status",
    ),
}

NAMED = ("Bridge", "Port", "Interface")  # their rows have unique names, which never change

QUEUE_LIMIT = 256  # transactions waiting for the thread; more than that are refused
_CLOSED = "The connection to ovsdb-server is closed."


class DatabaseError(Exception):
    """An OVSDB operation failed, or its outcome is unknown."""


class _Mirror(connection.OvsdbIdl):  # type: ignore[misc]  # ovsdbapp has no type hints
    """ovsdbapp's in-memory replica of OVSDB, extended to publish changed rows after each batch of updates."""

    def __init__(self, remote: str, helper: Any, publish: Callable[[list[Any], list[Any]], None]) -> None:
        super().__init__(remote, helper, leader_only=False)
        self._publish = publish
        self._dirty: dict[tuple[str, uuid.UUID], None] = {}
        self._known: set[tuple[str, uuid.UUID]] = set()
        self._synced_session: int | None = None

    def notify(self, event: str, row: Any, updates: Any = None) -> None:
        self._dirty[row._table.name, row.uuid] = None

    def run(self) -> bool:
        changed = bool(super().run())
        if self.state != self.IDL_S_MONITORING:
            return changed
        session = self._last_seqno  # of the connection whose monitor reply has been read
        full = session != self._synced_session
        if full:  # a new connection: deletions may have been missed
            self._synced_session = session
            present = {(name, key) for name, table in self.tables.items() for key in table.rows}
            self._dirty.update(dict.fromkeys(present | self._known))
        if self._dirty:
            self._flush()
        return changed

    def _flush(self) -> None:
        updated, gone = [], []
        for name, key in self._dirty:
            row = self.tables[name].rows.get(key)
            if row is None:
                self._known.discard((name, key))
                gone.append((name, key))
            else:
                self._known.add((name, key))
                updated.append((name, key, _copy(row, name)))
        self._dirty.clear()
        self._publish(updated, gone)


def _copy(row: Any, table: str) -> Row:
    values: Row = {"_uuid": row.uuid}
    for column in COLUMNS[table]:
        if column == "ports":  # as an attribute, thousands of them would be checked, sorted and looked up
            values[column] = [atom.value for atom in row._data[column].values]
            continue
        value = getattr(row, column, None)
        if isinstance(value, dict):
            value = {key: getattr(item, "uuid", item) for key, item in value.items()}
        elif isinstance(value, list):
            value = [getattr(item, "uuid", item) for item in value]
        values[column] = value
    return values


class _Api(Backend):  # type: ignore[misc]  # ovsdbapp has no type hints
    """An ovsdbapp backend that stores its connection per instance instead of per class."""

    schema = "Open_vSwitch"
    lookup_table = idlutils._LOOKUP_TABLE

    def __init__(self, conn: Any) -> None:
        """Create the name indexes. The connection must not be started yet: indexes miss earlier rows."""
        self._conn = conn
        super().__init__(conn, start=False, auto_index=False)
        for table in NAMED:
            self.create_index(table, "name")

    @property
    def ovsdb_connection(self) -> Any:
        return self._conn

    @ovsdb_connection.setter
    def ovsdb_connection(self, conn: Any) -> None:
        self._conn = conn


class _Result:
    """Replaces ovsdbapp's result queue, and passes a transaction's outcome to the event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop, done: Callable[[Outcome], None]) -> None:
        self._loop = loop
        self._done = done

    def put(self, value: Any) -> None:
        outcome = value.ex if isinstance(value, idlutils.ExceptionResult) else value or ()
        try:
            self._loop.call_soon_threadsafe(self._done, outcome)
        except RuntimeError:  # the loop is closed
            pass


def _describe(error: BaseException) -> str:
    """Return an exception's message or type name; ``str`` fails on some of the library's exceptions."""
    try:
        return str(error) or type(error).__name__
    except Exception:
        return type(error).__name__


Command = Callable[[_Api], BaseCommand]
"""A factory that builds an ovsdbapp command when it is added to a transaction."""


class Database:
    """The connection to ovsdb-server. ``connect`` before anything else, ``close`` at the end."""

    def __init__(self, run_dir: str | Path, *, timeout: float = 10.0) -> None:
        """Create a client for ``db.sock`` in ``run_dir``. ``timeout`` limits each transaction, in seconds."""
        self.run_dir = Path(run_dir)
        self.endpoint = f"unix:{self.run_dir / 'db.sock'}"
        self.timeout = timeout
        self._tables: dict[str, dict[uuid.UUID, Row]] = {name: {} for name in COLUMNS}
        self._named: dict[str, dict[str, Row]] = {name: {} for name in NAMED}
        self._conn: Any = None
        self._api: _Api | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._listeners: list[Callable[[], None]] = []
        self._changed = asyncio.Event()
        self._closed = False
        self._writes = WriteQueue(self._commit)

    async def connect(self, patience: float | None = None) -> None:
        """Connect and load the rows, retrying for up to ``patience`` seconds (None: forever).

        Raises DatabaseError on timeout. Later reconnection is automatic.
        """
        self._loop = asyncio.get_running_loop()
        backoff = Backoff(initial=0.1, maximum=4.0)
        deadline = None if patience is None else self._loop.time() + patience
        while True:
            try:
                await asyncio.to_thread(self._connect_once)
            except Exception as error:  # the library raises bare Exception, OSError and its own
                if deadline is not None and self._loop.time() >= deadline:
                    raise DatabaseError(
                        f"ovsdb-server at {self.endpoint} did not answer within {patience:g} s "
                        f"({_describe(error)}): "
                        "is Open vSwitch running, and is ovsRunDir its run directory?"
                    ) from error
                logger.warning("ovsdb-server at %s does not answer yet: %s", self.endpoint, _describe(error))
                await backoff.wait()
                continue
            if not self._tables["Open_vSwitch"]:
                what = "its root row (ovs-vsctl init makes it)"
                await self.wait_for(what, lambda: bool(self._tables["Open_vSwitch"]), self.timeout)
            return

    def _connect_once(self) -> None:
        """Fetch the schema, load the rows and start the library's thread. Blocks."""
        helper = idlutils.get_schema_helper(self.endpoint, "Open_vSwitch")
        for table, columns in COLUMNS.items():
            helper.register_columns(table, list(columns))
        conn = connection.Connection(_Mirror(self.endpoint, helper, self._publish), timeout=self.timeout)
        # The library's queue holds one entry, so ``stop`` could block behind a transaction.
        conn.txns.close()
        conn.txns = connection.TransactionQueue(QUEUE_LIMIT)
        api = _Api(conn)
        conn.start()
        self._api, self._conn = api, conn

    async def close(self) -> None:
        """Stop the OVSDB thread without waiting for a running transaction."""
        self._closed = True
        conn, self._conn = self._conn, None
        if conn is not None:
            await asyncio.to_thread(conn.stop, 1.0)

    # Reads use the event loop's cache. They never block, and work while OVS is down.

    def rows(self, table: str) -> Iterable[Row]:
        return self._tables[table].values()

    def row(self, table: str, key: uuid.UUID) -> Row | None:
        return self._tables[table].get(key)

    def find(self, table: str, name: str) -> Row | None:
        """Look up a bridge, port or interface row by its unique name."""
        return self._named[table].get(name)

    def has_columns(self, table: str, name: str, columns: Mapping[str, object]) -> bool:
        """Return whether the row of this name exists and has these values."""
        row = self.find(table, name)
        return row is not None and all(row[column] == value for column, value in columns.items())

    def subscribe(self, listener: Callable[[], None]) -> Callable[[], None]:
        """Call ``listener`` after each batch of changes. Returns a function that unsubscribes."""
        self._listeners.append(listener)
        return lambda: self._listeners.remove(listener) if listener in self._listeners else None

    async def wait_for(self, what: str, condition: Callable[[], Any], timeout: float) -> Any:
        """Return the first true value of ``condition``, checked after each change. Raises DatabaseError."""
        try:
            return await self._await_change(timeout, condition)
        except TimeoutError:
            raise DatabaseError(f"Open vSwitch did not report {what} within {timeout:g} s.") from None

    async def _await_change(self, timeout: float, condition: Callable[[], Any]) -> Any:
        async with asyncio.timeout(timeout):
            while True:
                changed = self._changed  # replaced at each change, so that none is missed
                if value := condition():
                    return value
                await changed.wait()

    def _publish(self, updated: list[Any], gone: list[Any]) -> None:
        """Pass changed rows from the OVSDB thread to the event loop."""
        assert self._loop is not None
        try:
            self._loop.call_soon_threadsafe(self._apply, updated, gone)
        except RuntimeError:
            pass  # the loop is closed

    def _apply(self, updated: list[Any], gone: list[Any]) -> None:
        for table, key, row in updated:
            self._tables[table][key] = row
            if table in NAMED:
                self._named[table][row["name"]] = row
        for table, key in gone:
            old = self._tables[table].pop(key, None)
            if old is not None and table in NAMED:
                name = old["name"]
                if self.find(table, name) is old:  # else another has the name by now
                    del self._named[table][name]
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()
        for listener in list(self._listeners):
            listener()

    # Writing.

    async def transact(self, *commands: Command, timeout: float | None = None) -> Sequence[Any]:
        """Run the commands in one transaction and return their results in order. Raises DatabaseError.

        A transaction that timed out may still commit. A rollback by the caller is queued after it.
        """
        return await self._result(self._queue(commands, timeout or self.timeout), timeout or self.timeout)

    async def transact_merged(self, key: str, *commands: Command, undo: Command | None = None) -> None:
        """Like ``transact``, but share the transaction with waiting callers that have other keys.

        ``key`` names the only port that the commands add or delete. Another caller's error has no effect.
        After a failure or a cancellation the commands may still commit, so ``undo`` is queued behind them.
        """
        future = self._queue(commands, self.timeout, key)
        try:
            await self._result(future, self.timeout)
        except BaseException:
            if undo is not None:
                self._writes.add([undo], self.timeout, key)
            raise

    def _queue(
        self, commands: Sequence[Command], timeout: float, key: str | None = None
    ) -> asyncio.Future[Outcome]:
        if self._conn is None:
            raise DatabaseError(_CLOSED)
        if len(self._writes) >= QUEUE_LIMIT:
            raise DatabaseError(
                f"{QUEUE_LIMIT} transactions wait for ovsdb-server already: this one is refused."
            )
        return self._writes.add(commands, timeout, key)

    async def _result(self, future: asyncio.Future[Outcome], timeout: float) -> Sequence[Any]:
        try:
            async with asyncio.timeout(timeout):
                outcome = await future
        except TimeoutError as error:
            outcome = error
        if isinstance(outcome, TimeoutError | TimeoutException):
            raise DatabaseError(f"ovsdb-server did not answer a transaction within {timeout:g} s.")
        if isinstance(outcome, Exception):
            raise DatabaseError(f"A transaction failed: {_describe(outcome)}") from outcome
        return list(outcome)

    def _commit(self, commands: Sequence[Command], timeout: float, done: Callable[[Outcome], None]) -> None:
        """Hand a transaction to the OVSDB thread."""
        loop, conn, api = asyncio.get_running_loop(), self._conn, self._api
        try:
            if conn is None or api is None:
                raise DatabaseError(_CLOSED)
            txn = transaction.Transaction(api, conn, timeout=timeout, check_error=True, log_errors=False)
            for command in commands:
                txn.add(command(api))
        except Exception as error:  # the queue must go on
            loop.call_soon(done, error)
            return
        txn.results = _Result(loop, done)
        conn.txns.put(txn)

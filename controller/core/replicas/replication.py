"""Replicate agent reports between controller replicas, so that all serve the same results.

An agent reports to one replica. Reports are timestamped entries; the newest wins, regardless of delivery
order or duplicates. A timestamp is in microseconds and exceeds all those seen before. So after a failover an
agent's new reports win, unless the clock skew exceeds the time for failover and replication.

``GET /replicas`` streams the replica's name, all entries and then updates, as JSON lines. Streams are not
resumable: a reconnecting peer gets everything again. A dead replica's entries survive on the others.
"""

from __future__ import annotations

import asyncio
import secrets
import time
from collections import OrderedDict, deque
from collections.abc import Callable, Iterable
from itertools import islice
from typing import Any, Final, Protocol

import msgspec
from aiohttp import web

from apiserver.errors import method_not_allowed
from apiserver.request import Context
from runtime import log
from runtime.pace import Pace
from runtime.timeouts import wait_for

logger = log.get("controller.replicas")

PATH: Final = "/replicas"
JOURNAL: Final = 32_768  # entries; a peer that lags further must reconnect
PART: Final = 200  # entries per line
GATHER: Final = 0.02  # seconds to batch updates
BEAT: Final = 1.0  # heartbeat interval in seconds
STUCK: Final = 10.0  # write timeout in seconds
EARLY: Final = 60.0  # seconds that an entry is deferred while its object is unknown
MOST_EARLY: Final = 10_000
LATEST: Final = 1 << 62  # largest valid timestamp; leaves room for increments
ACKNOWLEDGING: Final = "-a"  # ends the name of a replica that shares its agents' acknowledgements

Key = tuple[str, str]


class ReplicatedEntry(msgspec.Struct, array_like=True, frozen=True):
    topic: str
    key: Key
    stamp: int
    value: Any


class Topic(Protocol):
    """A table of replicated entries."""

    def keys(self) -> Iterable[Key]:
        """Return the entries' keys. Keys that are added or removed during the iteration may be omitted."""

    def word(self, key: Key) -> tuple[int, Any] | None:
        """Return the entry's timestamp and JSON value, or None."""

    def learn(self, key: Key, stamp: int, value: Any) -> bool | None:
        """Store another replica's entry if it is newer than the local one.

        Return whether it was stored, or None if it refers to an unknown object. Raises ValidationError for an
        invalid value.
        """


class ReportReplicator:
    """Exchanges entries with peers. ``name`` identifies this process; names sort by start time."""

    def __init__(self) -> None:
        self.name = f"{int(time.time() * 1000):012x}-{secrets.token_hex(4)}{ACKNOWLEDGING}"
        self.older_peers: set[str] = set()  # the connected replicas whose agents do not acknowledge
        self.topics: dict[str, Topic] = {}
        self.listeners: list[Callable[[Key], None]] = []  # called for every changed entry
        self.followed = asyncio.Event()  # set when a peer connects
        self.dropped = 0  # deferred entries evicted for lack of room; they need a resync
        self._stamp = 0
        self._journal: deque[tuple[str, Key]] = deque(maxlen=JOURNAL)
        self._journal_end = 0  # total entries ever added to the journal
        self._followers: dict[object, int] = {}  # each peer's position in the journal
        self._closed = False
        self._news = asyncio.Event()  # set and replaced on each update
        self._early: OrderedDict[tuple[str, Key], tuple[ReplicatedEntry, float]] = OrderedDict()
        self._odd: set[str] = set()  # topics for which an invalid entry was logged

    # --- local updates ---

    def stamp(self) -> int:
        self._stamp = max(self._stamp + 1, time.time_ns() // 1000)
        return self._stamp

    def replicate(self, topic: str, key: Key) -> None:
        """Notify listeners and peers that an entry has changed."""
        for listener in self.listeners:
            listener(key)
        if not self._followers:
            return  # a new peer gets the full state anyway
        self._journal.append((topic, key))
        self._journal_end += 1
        news, self._news = self._news, asyncio.Event()
        news.set()

    # --- updates from peers ---

    def learn(self, words: Iterable[ReplicatedEntry]) -> None:
        until = time.monotonic() + EARLY
        for word in words:
            if word.stamp > LATEST:
                self._complain(word, f"the timestamp {word.stamp} is out of range")
                continue
            self._stamp = max(self._stamp, word.stamp)
            self._take(word, until)

    def try_again(self) -> None:
        """Retry the replicated entries that referred to objects not known here yet. Call it periodically."""
        now = time.monotonic()
        waiting, self._early = self._early, OrderedDict()
        for word, until in waiting.values():
            if now < until:
                self._take(word, until)

    def _take(self, word: ReplicatedEntry, until: float) -> None:
        topic = self.topics.get(word.topic)
        if topic is None:
            return  # a topic of a newer version
        place = (word.topic, word.key)
        try:
            changed = topic.learn(word.key, word.stamp, word.value)
        except msgspec.ValidationError as error:
            self._complain(word, str(error))
            return
        if changed:
            self.replicate(*place)
        elif changed is None:
            known = self._early.get(place)
            if known is None or known[0].stamp < word.stamp:
                self._early[place] = (word, until)
            if len(self._early) > MOST_EARLY:
                self._early.popitem(last=False)
                self.dropped += 1

    def _complain(self, word: ReplicatedEntry, problem: str) -> None:
        """Log an invalid entry, only once per topic: a peer of another version may send many."""
        if word.topic not in self._odd:
            self._odd.add(word.topic)
            logger.warning(
                "Ignoring the invalid entry %s %s from another replica: %s. All replicas "
                "should have the same version",
                word.topic, "/".join(word.key), problem,
            )  # fmt: skip

    # --- serving peers ---

    @property
    def has_followers(self) -> bool:
        return bool(self._followers)

    async def close(self) -> None:
        """End the streams to peers."""
        self._closed = True
        self._news.set()

    async def serve(self, ctx: Context) -> web.StreamResponse:
        if ctx.http.method != "GET":
            raise method_not_allowed()
        self.followed.set()
        response = web.StreamResponse(
            headers={"Content-Type": "application/json", "Cache-Control": "no-store"}
        )
        response.enable_chunked_encoding()
        await response.prepare(ctx.http)

        async def write(value: object) -> None:
            async with asyncio.timeout(STUCK):
                await response.write(msgspec.json.encode(value) + b"\n")

        async def write_entries(entries: list[ReplicatedEntry]) -> None:
            # An already encoded value can be large, so it gets its own line and event-loop step.
            await write([entry for entry in entries if not isinstance(entry.value, msgspec.Raw)])
            for entry in entries:
                if isinstance(entry.value, msgspec.Raw):
                    await write([entry])
                    await asyncio.sleep(0)

        follower = object()
        self._followers[follower] = self._journal_end
        try:
            await write(self.name)
            position, pace = self._journal_end, Pace()
            for name, topic in self.topics.items():
                keys = iter(topic.keys())
                while some := list(islice(keys, PART)):
                    await write_entries(self._words((name, key) for key in some))
                    if pace.due():
                        await pace.yield_to_loop()
            while self._journal_end - position <= len(self._journal) and not self._closed:
                news = self._news
                if position == self._journal_end:
                    try:
                        await wait_for(news.wait(), BEAT)
                        await asyncio.sleep(GATHER)
                    except TimeoutError:
                        await write([])
                    continue  # check again for journal overflow
                # Walk from the end, since a peer is usually close to it.
                behind = self._journal_end - position
                part = list(islice(reversed(self._journal), max(0, behind - PART), behind))[::-1]
                position += len(part)
                self._advance(follower, position)
                await write_entries(self._words(dict.fromkeys(part)))
        except (ConnectionError, TimeoutError):
            pass
        finally:
            del self._followers[follower]
        return response

    def _advance(self, follower: object, position: int) -> None:
        """Record a peer's position, and drop the journal entries that all peers have read."""
        self._followers[follower] = position
        unread = self._journal_end - min(self._followers.values())
        while len(self._journal) > unread:
            self._journal.popleft()

    def _words(self, places: Iterable[tuple[str, Key]]) -> list[ReplicatedEntry]:
        found = []
        for name, key in places:
            word = self.topics[name].word(key)
            if word is not None:  # otherwise its object was deleted
                found.append(ReplicatedEntry(name, key, *word))
        return found

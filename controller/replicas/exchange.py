"""What agents have told one replica, told to all: each follows the others, and all answer the same.

An agent reports to the replica that it is connected to. What it says is kept as *words*, each with a stamp,
of which the last counts, whoever hears it when and how often. A stamp is the time in microseconds, and later
than that of every word heard before: what an agent says to its next replica counts more than what it had said
to the last one, unless the clocks of two nodes differ by more than the agent's move and the exchange took.

``GET /replicas`` first names the replica, then tells all words, then each that is new, one JSON array a line.
Nobody resumes: who comes back is told everything again, and a replica that has died lives on in what the
others know.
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
from runtime.timeouts import wait_for

logger = log.get("controller.replicas")

PATH: Final = "/replicas"
JOURNAL: Final = 32_768  # words; a follower that is further behind starts anew
PART: Final = 200  # words in a line
GATHER: Final = 0.02  # seconds, so that what comes together is sent together
BEAT: Final = 1.0  # seconds between two lines, empty if need be
STUCK: Final = 10.0  # seconds that a follower may take nothing
EARLY: Final = 60.0  # seconds that a word waits for the object that it is about
MOST_EARLY: Final = 10_000
LATEST: Final = 1 << 62  # a stamp that no clock comes to, and behind which there is room for others

Key = tuple[str, str]


class Word(msgspec.Struct, array_like=True, frozen=True):
    topic: str
    key: Key
    stamp: int
    value: Any


class Topic(Protocol):
    """A table of words."""

    def keys(self) -> Iterable[Key]:
        """At least those that are there now and stay: the table may change while they are read."""

    def word(self, key: Key) -> tuple[int, Any] | None:
        """Stamp and value, a JSON document."""

    def learn(self, key: Key, stamp: int, value: Any) -> bool | None:
        """Take over what is newer. Returns whether it was; None where there is nothing here yet that it is
        about. Raises ValidationError for a value that is none of the topic's."""


class Exchange:
    """``name`` is this process's; names in order are processes by age."""

    def __init__(self) -> None:
        self.name = f"{int(time.time() * 1000):012x}-{secrets.token_hex(4)}"
        self.topics: dict[str, Topic] = {}
        self.listeners: list[Callable[[Key], None]] = []  # in this process, of every new word
        self.followed = asyncio.Event()  # somebody has begun to follow this one
        self.dropped = 0  # early words for which there was no room: they have to be told again
        self._stamp = 0
        self._journal: deque[tuple[str, Key]] = deque(maxlen=JOURNAL)
        self._told = 0  # how many were ever put there
        self._followers = 0
        self._closed = False
        self._news = asyncio.Event()  # of this moment: the next one has another
        self._early: OrderedDict[tuple[str, Key], tuple[Word, float]] = OrderedDict()
        self._odd: set[str] = set()  # topics of which something was not understood

    # --- what is said here ---

    def stamp(self) -> int:
        self._stamp = max(self._stamp + 1, time.time_ns() // 1000)
        return self._stamp

    def tell(self, topic: str, key: Key) -> None:
        """The word under this key is another now."""
        for listener in self.listeners:
            listener(key)
        if not self._followers:
            return  # who comes is told everything first
        self._journal.append((topic, key))
        self._told += 1
        news, self._news = self._news, asyncio.Event()
        news.set()

    # --- what others say ---

    def learn(self, words: Iterable[Word]) -> None:
        until = time.monotonic() + EARLY
        for word in words:
            if word.stamp > LATEST:
                self._complain(word, f"the stamp {word.stamp} is no time")
                continue
            self._stamp = max(self._stamp, word.stamp)
            self._take(word, until)

    def try_again(self) -> None:
        """Words may have come before what they are about. Call it now and then."""
        now = time.monotonic()
        waiting, self._early = self._early, OrderedDict()
        for word, until in waiting.values():
            if now < until:
                self._take(word, until)

    def _take(self, word: Word, until: float) -> None:
        topic = self.topics.get(word.topic)
        if topic is None:
            return  # of a later version of the program
        place = (word.topic, word.key)
        try:
            changed = topic.learn(word.key, word.stamp, word.value)
        except msgspec.ValidationError as error:
            self._complain(word, str(error))
            return
        if changed:
            self.tell(*place)
        elif changed is None:
            known = self._early.get(place)
            if known is None or known[0].stamp < word.stamp:
                self._early[place] = (word, until)
            if len(self._early) > MOST_EARLY:
                self._early.popitem(last=False)
                self.dropped += 1

    def _complain(self, word: Word, problem: str) -> None:
        """Once for each topic: another version of the program says many such words."""
        if word.topic not in self._odd:
            self._odd.add(word.topic)
            logger.warning(
                "Another replica says of %s %s what is not understood here, and left out: %s. All replicas "
                "should have the same version",
                word.topic, "/".join(word.key), problem,
            )  # fmt: skip

    # --- telling ---

    async def close(self) -> None:
        """Ends the streams to the others."""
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

        self._followers += 1
        try:
            await write(self.name)
            position = self._told
            for name, topic in self.topics.items():
                keys = iter(topic.keys())
                while some := list(islice(keys, PART)):
                    await write(self._words((name, key) for key in some))
                    await asyncio.sleep(0)
            while self._told - position <= len(self._journal) and not self._closed:
                news = self._news
                if position == self._told:
                    try:
                        await wait_for(news.wait(), BEAT)
                        await asyncio.sleep(GATHER)
                    except TimeoutError:
                        await write([])
                    continue  # more may have come than the journal holds
                start = len(self._journal) - (self._told - position)
                part = list(islice(self._journal, start, start + PART))
                position += len(part)
                await write(self._words(dict.fromkeys(part)))
        except (ConnectionError, TimeoutError):
            pass
        finally:
            self._followers -= 1
        return response

    def _words(self, places: Iterable[tuple[str, Key]]) -> list[Word]:
        found = []
        for name, key in places:
            word = self.topics[name].word(key)
            if word is not None:  # what it was about is gone
                found.append(Word(name, key, *word))
        return found

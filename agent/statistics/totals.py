"""How much each rule has let through or stopped on this node, whatever is restarted.

Flows count as long as the switch runs. What they say is added up here, by policy and rule, and kept in a file
together with what they had said then: an agent that starts goes on where the last one stopped.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import NamedTuple

import msgspec

from agent.pipeline.cookies import write_atomically
from agent.pipeline.counters import Traffic
from apiserver.pace import paced
from runtime import log

logger = log.get(__name__)

FILE = "policy-statistics.json"
WOULD_DROP, WOULD_ALLOW = "WouldDrop", "WouldAllow"


class Rule(NamedTuple):
    """A rule by its name; the name "" stands for a policy as a whole."""

    type: str  # of the policy, as in NetworkPolicyReference; WOULD_DROP or WOULD_ALLOW where it is staged
    uid: str
    name: str

    @property
    def staged(self) -> bool:
        return self.type in (WOULD_DROP, WOULD_ALLOW)


class _State(msgspec.Struct):
    """The file. ``name`` changes when counting begins anew: sums under another name are not continued."""

    name: str
    seen: dict[int, Traffic] = {}  # what flows had counted, by conjunction id; negative: of staged rules
    rules: list[tuple[Rule, Traffic]] = []


class Totals:
    def __init__(self, directory: Path) -> None:
        self._path = directory / FILE
        state = self._load()
        self.continued = state is not None
        self.name = state.name if state is not None else f"{int(time.time()):010x}-{secrets.token_hex(2)}"
        self._seen: Mapping[int, Traffic] = state.seen if state is not None else {}
        self.rules: dict[Rule, Traffic] = dict(state.rules) if state is not None else {}

    def begin(self, counted: Mapping[int, Traffic]) -> None:
        """Counts from there on. Without a file, nobody can date what earlier flows have counted."""
        self._seen = counted

    def moved(self, counted: Mapping[int, Traffic]) -> set[int]:
        """The counters that say something else than the last time."""
        return {number for number, traffic in counted.items() if traffic != self._seen.get(number)}

    async def add(self, counted: Mapping[int, Traffic], meaning: Mapping[int, Iterable[Rule]]) -> set[Rule]:
        """What flows have counted until now. Which rules have more than before."""
        changed = set()
        async for number in paced(counted.keys() & meaning.keys()):
            new = counted[number].since(self._seen.get(number, Traffic()))
            for rule in meaning[number] if new.packets else ():
                self.count(rule, new)
                changed.add(rule)
        self._seen = counted
        return changed

    def count(self, rule: Rule, new: Traffic) -> None:
        self.rules[rule] = self.rules.get(rule, Traffic()) + new

    def retain(self, policies: Iterable[str], staged: Iterable[str] = ()) -> None:
        """Policies with other uids are gone, or no longer staged."""
        there = {False: set(policies), True: set(staged)}
        for rule in [rule for rule in self.rules if rule.uid not in there[rule.staged]]:
            del self.rules[rule]

    def document(self) -> bytes:
        return msgspec.json.encode(_State(self.name, dict(self._seen), list(self.rules.items())))

    def save(self, document: bytes) -> None:
        """In a thread. A disk that is full costs what is counted between two starts."""
        try:
            write_atomically(self._path, document)
        except OSError as error:
            logger.log(log.V(1), "%s cannot be written: %s", self._path, error)

    def _load(self) -> _State | None:
        try:
            return msgspec.json.decode(self._path.read_bytes(), type=_State)
        except FileNotFoundError:
            return None
        except (OSError, msgspec.MsgspecError) as error:
            logger.warning("%s cannot be read, statistics begin anew: %s", self._path, error)
            return None

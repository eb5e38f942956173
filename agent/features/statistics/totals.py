"""Per-rule traffic totals that survive restarts of the agent and OVS.

Flow counters reset with OVS, so their increments are accumulated here. The totals are saved with the last
counter readings, from which a restarted agent continues.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Literal, NamedTuple

import msgspec

from agent.datapath.pipeline.cookies import write_atomically
from agent.datapath.pipeline.counters import Traffic
from runtime import log
from runtime.pace import paced

logger = log.get(__name__)

FILE = "policy-statistics.json"
WOULD_DROP, WOULD_ALLOW = "WouldDrop", "WouldAllow"


class Rule(NamedTuple):
    """The key of a rule's statistics: policy type, policy UID and rule name ("" for the whole policy)."""

    type: str  # of the policy, as in NetworkPolicyReference; WOULD_DROP or WOULD_ALLOW where it is staged
    uid: str
    name: str

    @property
    def staged(self) -> bool:
        return self.type in (WOULD_DROP, WOULD_ALLOW)


class _State(msgspec.Struct):
    """The saved totals. ``name`` identifies the series, and changes when counting restarts from zero."""

    name: str
    seen: dict[int, Traffic] = {}  # what flows had counted, by conjunction id; negative: of staged rules
    rules: list[tuple[Rule, Traffic]] = []
    version: Literal[1] = 1  # of the format; 0.1.0 wrote version 1 without this field


class Totals:
    def __init__(self, directory: Path) -> None:
        self._path = directory / FILE
        state = self._load()
        self.continued = state is not None
        self.name = state.name if state is not None else f"{int(time.time()):010x}-{secrets.token_hex(2)}"
        self._seen: Mapping[int, Traffic] = state.seen if state is not None else {}
        self.rules: dict[Rule, Traffic] = dict(state.rules) if state is not None else {}

    def begin(self, counted: Mapping[int, Traffic]) -> None:
        """Use these readings as the baseline, so that traffic of unknown age is not counted."""
        self._seen = counted

    def moved(self, counted: Mapping[int, Traffic]) -> set[int]:
        """Return the IDs of the counters that changed since the last reading."""
        return {number for number, traffic in counted.items() if traffic != self._seen.get(number)}

    async def add(self, counted: Mapping[int, Traffic], meaning: Mapping[int, Iterable[Rule]]) -> set[Rule]:
        """Add each counter's increase to its rules in ``meaning``, and return the rules that changed."""
        changed = set()
        async for number in paced(counted.keys() & meaning.keys()):
            new = counted[number].since(self._seen.get(number, Traffic()))
            for rule in meaning[number] if new.packets else ():
                self.count(rule, new)
                changed.add(rule)
        self._seen = counted
        return changed

    def count(self, rule: Rule, new: Traffic) -> None:
        self.rules[rule] = self.rules.pop(rule, Traffic()) + new  # the most recent comes last

    def retain(self, policies: Iterable[str], staged: Iterable[str] = (), spare: int = 0) -> None:
        """Drop the statistics of policies not in ``policies``, except for the ``spare`` most recent rules.

        Those are kept because a policy leaves the Node with its last Pod and may return with the next. The
        totals of a staged policy are dropped once it is enforced.
        """
        present = set(policies)
        enforced = present.difference(staged)
        absent = [rule for rule in reversed(self.rules) if rule.uid not in present]
        for rule in absent[spare:] + [rule for rule in self.rules if rule.staged and rule.uid in enforced]:
            del self.rules[rule]

    def document(self) -> bytes:
        return msgspec.json.encode(_State(self.name, dict(self._seen), list(self.rules.items())))

    def save(self, document: bytes) -> None:
        """Write the state file; call it in a thread. On failure, a restart loses the unsaved counts."""
        try:
            write_atomically(self._path, document)
        except OSError as error:
            logger.log(log.V(1), "%s cannot be written: %s", self._path, error)

    def _load(self) -> _State | None:
        try:
            return msgspec.json.decode(self._path.read_bytes(), type=_State)
        except FileNotFoundError:
            return None
        except (OSError, ValueError, RecursionError, msgspec.MsgspecError) as error:
            logger.warning("Failed to read %s, resetting the statistics: %s", self._path, error)
            return None

"""Report each peer's encryption state in an AntreaAgentInfo condition, in metrics and in the log."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from apis.antrea.agentinfos import AgentCondition
from apis.antrea.health import JOINING, of_conditions
from runtime import health, log, metrics
from runtime.loopclock import loop_time
from runtime.text import abbreviate

logger = log.get(__name__)

CONDITION = AgentCondition.ENCRYPTED
NAMED = 10  # nodes in one sentence, and sentences in one message; the metrics have all

_PEER_UP = metrics.define(
    "gauge",
    "antrea_agent_encryption_peer_up",
    "1 if session keys with the peer Node are established, otherwise 0 with a reason. The mode is `ipsec` "
    "or `wireguard`.",
    "mode",
    "node",
    "reason",
)
_DROPPED = metrics.define(
    "counter",
    "antrea_agent_encryption_dropped_packets_total",
    "Packets dropped because they would have traveled between Nodes unencrypted, read every 10 seconds. "
    "The reason is `no_key`, `unencrypted_in`, `unencrypted_out` or `unknown_node`.",
    "reason",
)


class Problem(NamedTuple):
    reason: str  # one word, for programs
    message: str  # what is wrong, and what helps


NEGOTIATING = Problem("Negotiating", "keys are being agreed on")


class Status(Collector):
    """The encryption status. ``mode`` (IPsec or WireGuard) prefixes each message; antctl relies on that."""

    def __init__(self, mode: str) -> None:
        self._mode = mode
        self._peers: Mapping[str, Problem | None] | None = None
        self._own: Problem | None = None
        self._gap: Problem | None = None
        self._joined: dict[str, float] = {}  # when a peer appeared, until it is first established
        self.dropped: dict[str, int] = {}  # packets, by reason

    def update(self, peers: Mapping[str, Problem | None], own: Problem | None = None) -> None:
        """Record each peer's problem (None if established) and this Node's ``own``, and log changes."""
        before = self._peers or {}
        changed = {name: now for name, now in peers.items() if now != before.get(name, NEGOTIATING)}
        if own is not None and own != self._own:
            logger.warning("%s: %s", self._mode, own.message)
        for problem, names in _grouped(changed).items():
            say = logger.info if problem in (None, NEGOTIATING) else logger.warning
            say("%s: %s", self._mode, _sentence(problem, names))
        if self._peers is not None:
            self._joined |= dict.fromkeys(peers.keys() - before.keys(), loop_time())
            self._joined = {name: at for name, at in self._joined.items() if peers.get(name)}
        self._peers, self._own = peers, own

    def set_gap(self, gap: Problem | None) -> None:
        """Record a problem that could leak plaintext even though all peers are established."""
        if gap is not None and gap != self._gap:
            logger.warning("%s: %s", self._mode, gap.message)
        self._gap = gap

    def findings(self) -> list[health.Finding]:
        """Return what the condition says, except about the Nodes that are joining."""
        joining = {name for name, at in self._joined.items() if loop_time() - at < JOINING}
        peers = {name: problem for name, problem in (self._peers or {}).items() if name not in joining}
        return [
            health.Finding(each.component, each.cause) for each in of_conditions([self._condition(peers)])
        ]

    def condition(self) -> dict[str, str]:
        return self._condition(self._peers or {})

    def _condition(self, peers: Mapping[str, Problem | None]) -> dict[str, str]:
        groups = _grouped(peers)
        problems = sorted(filter(None, groups), key=lambda problem: (problem == NEGOTIATING, problem))
        sentences = [_sentence(each, groups[each]) for each in (*problems[:NAMED], None) if each in groups]
        if self._own is not None:
            problems.insert(0, self._own)
            if self._own not in groups:
                sentences.insert(0, self._own.message)
        if self._gap is not None:
            problems.append(self._gap)
            sentences.append(self._gap.message)
        if self._peers is None:
            status, reason, sentences = "Unknown", "Starting", ["the other Nodes are not known yet"]
        elif problems:
            status, reason = "False", problems[0].reason
        else:
            status, reason = "True", "Established"
        message = f"{self._mode}: {'; '.join(sentences) or 'there is no other Node'}"
        return {"type": CONDITION, "status": status, "reason": reason, "message": message}

    def collect(self) -> Iterable[Metric]:
        yield _PEER_UP.samples(
            ((self._mode.lower(), name, problem.reason if problem else ""), problem is None)
            for name, problem in (self._peers or {}).items()
        )
        yield _DROPPED.samples(self.dropped.items())

    def describe(self) -> Iterable[Metric]:
        return ()


def _grouped(peers: Mapping[str, Problem | None]) -> dict[Problem | None, list[str]]:
    groups: dict[Problem | None, list[str]] = {}
    for name, problem in peers.items():
        groups.setdefault(problem, []).append(name)
    return groups


def _sentence(problem: Problem | None, names: Collection[str]) -> str:
    listed = abbreviate(sorted(names), NAMED)
    return f"not established with {listed} ({problem.message})" if problem else f"encrypted with {listed}"

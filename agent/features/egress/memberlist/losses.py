"""Count dropped gossip traffic and log it with a rate limit, because any host can send to the port."""

from __future__ import annotations

import time

from runtime import log, metrics

logger = log.get("agent.features.egress.memberlist")

_COMPLAIN = 60.0  # seconds between two lines of a kind

DROPPED = metrics.counter(
    "antrea_agent_memberlist_dropped",
    "Gossip packets and connections between Nodes that were dropped. The reason is `unreadable` (not "
    "encrypted with the cluster's key), `malformed`, `unsent` or `refused` (too many connections).",
    "reason",
)


class Losses:
    def __init__(self) -> None:
        self._said: dict[str, float] = {}

    def unreadable(self, host: str) -> None:
        if self._count("unreadable"):
            logger.warning(
                "Gossip from %s is not encrypted with this cluster's key and is ignored. If it is one of its "
                "nodes, look at memberlist.gossipVerifyOutgoing there, and whether it can read the Secret "
                "antrea-memberlist-keys",
                host,
            )

    def malformed(self, host: str, error: Exception) -> None:
        if self._count("malformed"):
            logger.warning("Gossip from %s is malformed and is ignored: %s", host, error)

    def unsent(self, host: str, error: OSError) -> None:
        if self._count("unsent"):
            logger.info("Gossip to %s cannot be sent: %s", host, error)

    def refused(self, host: str) -> None:
        if self._count("refused"):
            logger.warning("A connection from %s is refused, because there are too many", host)

    def _count(self, reason: str) -> bool:
        """Count a drop and return whether to log it."""
        DROPPED.labels(reason).inc()
        now = time.monotonic()
        if now - self._said.get(reason, -_COMPLAIN) < _COMPLAIN:
            return False
        self._said[reason] = now
        return True

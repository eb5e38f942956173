"""Gossip intervals and failure detection timeouts, in seconds.

Each Node is pinged every PING by its WATCHERS predecessors in a ring. After SUSPECT of silence, a watcher
pings every TICK and requests indirect probes, which return a Nack after HELP. With one Nack, DEAD of silence
marks the Node dead. So:

    detection = DEAD - (0 … PING) + (0 … TICK) = 0.30 … 0.43 s, for any number of Nodes
    spreading = log4(Nodes) hops: 5 for 1,000 Nodes, a few milliseconds
    tolerance = DEAD - PING                    = 0.30 s for which a live Node may stall

This applies to a silent host. If only the agent is stalled or restarting, the kernel still forwards traffic
and responds to TCP probes, so the Node keeps its IPs until AWAY. A watcher discounts its own stalls
(``FailureDetector.tick``). A Node that replies after more than SUSPECT is temporarily allowed twice that
silence. Upstream pings every second, suspects for at least 3 s and needs 4 to 6 s; our agents probe
upstream's in the same way as each other.

The cost is independent of the cluster's size: WATCHERS / PING = 30 pings per second each way, plus replies,
are 120 packets of about 90 bytes, 11 kB/s. Upstream's random probing gives no bound at that cost: 1% of
failures would wait more than 0.15 s for the first ping.

The constants are for the default ``memberlist.gossipFailureTimeout``; ``Periods`` has those that follow it.
"""

from __future__ import annotations

from typing import NamedTuple

TICK = 0.025
PING = 0.1
LEISURE = 1.0  # in place of PING while there is no ExternalIPPool, and so no address to take over
WATCHERS = 3
SUSPECT = 0.2
DEAD = 0.4
CALL = 0.075  # between TCP probes of a silent member
AWAY = 60.0  # timeout for a silent agent on a live host; shorter than ``hostips.host.LEASE``
HELP = 0.1
HELPERS = 2  # indirect probes, sent every ASK
ASK = 0.05
ALONE = 1.5
"""Timeout without a confirming Nack: the other members are dead too, or this Node is isolated."""

LENIENCE = 60.0  # how long an extended timeout lasts
LENIENT = 3.0  # the most silence that is ever allowed

GOSSIP = 0.1  # between retransmission rounds
FANOUT = 4  # members that receive a new update immediately
AT_ONCE = 0.01  # minimum between immediate sends; other updates wait for the next TICK
RETELL = 4
"""Each member sends each update RETELL * (2 + log10(members)) times. With 1,000 members that send it 20 times
each, one in 500 million misses it; SYNC repairs that."""

KNOCK = 1.0  # between pings to absent Nodes; TICK while joining
KNOCKS = 3  # nodes at once
SETTLE = 1.0  # a joining Node without replies then assumes that it is alone
SYNC = 15.0  # between full state exchanges; longer with more than 32 members
FORGET = 60.0  # until a dead member without a Node object is deleted
OBJECTION = 10.0  # a refutation within this time shows that a failure was a false positive


class Periods(NamedTuple):
    """The periods that depend on the failure timeout. Each replaces the constant of the same name.

    They govern only how this Node judges others. It replies, relays probes and spreads updates at the same
    speed with any timeout, so Nodes with different timeouts work together.
    """

    dead: float = DEAD
    suspect: float = SUSPECT
    call: float = CALL
    ask: float = ASK
    alone: float = ALONE
    lenient: float = LENIENT

    @classmethod
    def for_timeout(cls, dead: float) -> Periods:
        """Spread the same number of probes over the timeout. Extensions stay fixed, to end before AWAY."""
        factor, extra = dead / DEAD, dead - DEAD
        return cls(dead, SUSPECT * factor, CALL * factor, ASK * factor, ALONE + extra, LENIENT + extra)


DEFAULT_PERIODS = Periods()

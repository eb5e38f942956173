"""How fast a dead node is noticed, and what a live one may afford. Seconds.

A node is watched by the WATCHERS before it in a ring. Each pings it every PING, so the last answer of a node
that dies is 0 to 0.1 s old. Silence for SUSPECT makes a watcher ping in every TICK and ask others to try as
well; they say after HELP that they got no answer either. With one such word, silence for DEAD is death. So

    detection = DEAD - (0 … PING) + (0 … TICK) = 0.30 … 0.43 s, whatever the number of nodes
    spreading = log4(nodes) steps from node to node: 5 for 1,000 nodes, and some milliseconds
    tolerance = DEAD - PING                    = 0.30 s for which a live node may be held up

Silence is that of the machine. Where only the agent is silent, because it has no processor for a while or is
started anew, the kernel goes on forwarding what goes through that node, and tells whoever calls that it is
there. So nothing is taken from that node until AWAY is over. A watcher that is held up itself does not count
that time (``Watch.tick``), and whoever was silent for longer than SUSPECT and came back is given twice that
time for a while. Upstream, with pings every second and suspicion for at least 3 s, needs 4 to 6 s; its nodes
are watched like ours as far as ours are there to do it.

The price does not grow with the cluster: WATCHERS / PING = 30 pings a second go out, as many come in, and
each is answered: 120 packets of some 90 octets, 11 kB/s. Random probing, as upstream does it, bounds nothing
at the same price: one death in a hundred would wait more than 0.15 s for the first ping alone.
"""

TICK = 0.025
PING = 0.1
LEISURE = 1.0  # in place of PING while there is no ExternalIPPool, and so no address to take over
WATCHERS = 3
SUSPECT = 0.2
DEAD = 0.4
CALL = 0.075  # between two calls over TCP to who is silent: one may get lost
AWAY = 60.0  # an agent whose machine answers; its addresses stay in the kernel for longer (``hostips.host``)
HELP = 0.1
HELPERS = 2  # that are asked at once, anew every ASK
ASK = 0.05
ALONE = 1.5
"""Silence that is death without anybody's word: the others are dead, too, or this node is cut off."""

LENIENCE = 60.0  # for how long a node may be slow that was slow
LENIENT = 3.0  # the most silence that is ever allowed

GOSSIP = 0.1  # between two rounds in which news is repeated
FANOUT = 4  # members that are told at once
AT_ONCE = 0.01  # between two such moments; what comes in between waits for the next TICK
RETELL = 4
"""Each member tells each piece of news RETELL * (2 + log10(members)) times. Of 1,000 members that tell it to
20 others each, one in 500 million is told by nobody; and then there is SYNC."""

KNOCK = 1.0  # between two attempts to reach nodes that exist and are not alive; TICK until somebody answered
KNOCKS = 3  # nodes at once
SETTLE = 1.0  # after which a node that nobody answers takes itself for the only one
SYNC = 15.0  # between two exchanges of everything; longer with more than 32 members
FORGET = 60.0  # the dead, unless the Kubernetes API still knows them
OBJECTION = 10.0  # a return from death so soon, and with the next incarnation, shows that it was none

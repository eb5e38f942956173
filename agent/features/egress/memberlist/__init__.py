"""Track live Nodes by gossip, in the hashicorp/memberlist wire format that upstream's agents use.

    client            the interface for the rest of the agent
    known             persists the live members across restarts
    session           runs the sockets and timers while there is a key
    datagrams         UDP
    streams           TCP: full state exchanges
    losses            counts dropped packets
    ───────────────── protocol logic, without sockets or clock
    gossip            combines the following
    timing            intervals and timeouts
    members           member states, and the ring that assigns probe targets
    failure_detector  pings the successors in the ring
    pending_probes    pings that await a reply
    indirect_probes   pings on behalf of other members
    broadcast_queue   updates to retransmit
    ───────────────── wire format
    messages          message types
    packets           several messages in one datagram
    exchange          messages on streams
    lzw               decompression
    sealing           encryption with the cluster's key

A Node is alive if it replies, regardless of readiness, taints and cordons.
"""

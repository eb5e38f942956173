"""Make the host's firewall accept Antrea's traffic, and find the chains that still drop it.

A packet must pass every table, so a rule in one of the agent's own tables cannot accept it.

    allowed      the traffic to accept
    iptables     adds chains to the filter table, in both back ends
    chains       finds and removes iptables chains by name
    firewalld    adds a zone and policies over D-Bus
    nftables     reads other programs' tables over netlink
    verdicts     decides whether a chain drops a packet
    reverse_path finds the filters that drop Egress replies
    reconciler   combines them

All functions block, and act on the calling thread's network namespace.
"""

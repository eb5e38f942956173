"""Encrypt the tunnels between Nodes with ESP (``trafficEncryptionMode: ipsec``).

Nodes ─▶ a port each in OVSDB ─▶ ovs-monitor-ipsec ─▶ strongSwan ─▶ the kernel's policies and SAs
controller ─▶ certificate ─┘                              ▲ VICI: list SAs, initiate missing ones

ports         one tunnel port per peer
psk           the pre-shared key
certificates  requests and renews this Node's certificate
charon        client of the IKE daemon
negotiation   establishes SAs in advance and diagnoses failures
xfrm          kernel counters and cleanup
daemons       start_ovs_ipsec, the process of the antrea-ipsec container
"""

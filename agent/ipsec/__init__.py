"""Tunnels between nodes, inside of ESP (``trafficEncryptionMode: ipsec``).

Nodes ─▶ a port each in OVSDB ─▶ ovs-monitor-ipsec ─▶ strongSwan ─▶ the kernel's policies and keys
controller ─▶ certificate ─┘                              ▲ VICI: who has keys? begin with the others

ports         the ports and their flows
psk           the pre-shared key
certificates  this node's certificate: asked for, checked, renewed
charon        what the IKE daemon has, and what it is told
negotiation   keys with every node before a pod needs them, or the reason why not
xfrm          what the kernel counts, and keeps after IPsec
daemons       start_ovs_ipsec, the process of the container antrea-ipsec
"""

"""What IPsec (``agent/ipsec``) and WireGuard (``agent/wireguard``) share.

guard     the packet filter that drops what would leave or arrive unencrypted
status    with which nodes there are keys: the condition TrafficEncrypted, metrics and log
feature   both of them in the agent's life; the two modes derive from it
"""

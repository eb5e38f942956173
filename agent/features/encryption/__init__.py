"""Traffic encryption: IPsec (``ipsec/``), WireGuard (``wireguard/``) and the code that they share.

guard     nftables rules that drop unencrypted traffic
status    per-peer state: the TrafficEncrypted condition, metrics and logs
feature   the base class of both modes
"""

"""Access to the Node's Linux network stack: netlink, nftables, conntrack, sysctls and raw sockets."""

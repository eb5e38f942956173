"""With proxyAll, the conntrack timeouts and table size that kube-proxy would set."""

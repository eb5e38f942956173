"""Pod addresses from IPPools: the IPAM plugin for other CNI plugins, and bridging mode."""

"""ExternalNodes: machines outside the cluster, which policies select through their ExternalEntities."""

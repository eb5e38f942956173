"""Reports of repaired bridges and of an ovsdb-server that does not respond."""

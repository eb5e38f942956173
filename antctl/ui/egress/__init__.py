"""The page for external IPs: their owners, their nodes and their history."""

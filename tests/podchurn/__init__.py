"""Start, end and relabel Pods during outages, and check every datagram between them against the oracle."""

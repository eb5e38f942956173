"""hostNetworkAcceleration: a fast path for Pod traffic that the host routes."""

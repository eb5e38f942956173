"""A member: exports to the leader cluster, and imports from it."""

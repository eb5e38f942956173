"""Track which Nodes have realized each policy, and write the status of custom resources."""

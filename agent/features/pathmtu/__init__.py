"""Check that full-size Pod packets reach other Nodes."""

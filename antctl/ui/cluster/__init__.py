"""The cached cluster state, shared by all browser tabs."""

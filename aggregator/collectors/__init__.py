"""Where agents' records arrive."""

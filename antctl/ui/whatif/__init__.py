"""A change of policies: what it would open and close, and then the change itself."""

"""Policies of all kinds, in the order in which they decide."""

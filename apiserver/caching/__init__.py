"""Caching and concurrency limits for token and access reviews."""

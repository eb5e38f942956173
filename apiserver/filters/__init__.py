"""Filters applied to every request: impersonation and the limit on requests in flight."""

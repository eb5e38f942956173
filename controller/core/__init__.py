"""The components that features build on: watches, the API server, admission, status and replication."""

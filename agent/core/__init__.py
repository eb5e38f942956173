"""The components that features build on: Nodes, Pods, Services, policies and the local API server."""

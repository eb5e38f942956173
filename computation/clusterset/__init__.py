"""Decisions of antrea-mc-controller that need no I/O. See multicluster/README.md."""

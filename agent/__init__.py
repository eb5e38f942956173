"""antrea-agent, which runs on each Node. The entry point is agent.main."""

import os

import compat  # noqa: F401  # keeps the names of released versions importable

# gRPC reads this when it is imported. Its handlers for fork get in the way of programs that the agent starts
# (and log a line for each); the agent never forks a copy of itself.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")

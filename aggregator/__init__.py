"""flow-aggregator: collect the agents' flow records, merge both Nodes' records of a flow, and export them."""

import os

os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")

import compat  # noqa: F401  # keeps the names of released versions importable
